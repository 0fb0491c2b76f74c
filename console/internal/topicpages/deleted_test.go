package topicpages

import (
	"net/url"
	"testing"

	"oncelog/console/ui/uitest"
)

func TestDeletedTopicIsUndeletedOrPurged(t *testing.T) {
	b := uitest.New(t, register, "deleted.topic.retention.ms=3600000")
	remove := func(name string) (query string) {
		post(t, b, 200, "can undelete it", listPath+"/delete?name="+name, "confirm", name)
		var page deletedPage
		b.JSON(deletedPath, &page)
		return "?id=" + url.QueryEscape(page.Topics.Items[0].ID)
	}
	post(t, b, 200, "Created", listPath+"/create", "name", "t")
	post(t, b, 200, "offset 0", producePath+"?name=t", "value", "survivor")
	id := remove("t")
	post(t, b, 200, "Created", listPath+"/create", "name", "t")
	post(t, b, 409, "another topic is named t", deletedPath+"/undelete"+id, "as", "t")
	post(t, b, 200, "Undeleted", deletedPath+"/undelete"+id, "as", "old")
	shows(t, b, recordsPath+"?name=old", "survivor")
	post(t, b, 200, "Purged", deletedPath+"/purge"+remove("old"))
	shows(t, b, deletedPath, "No deleted topics")
}
