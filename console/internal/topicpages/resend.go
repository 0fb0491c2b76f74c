package topicpages

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"net/http"
	"strings"

	g "maragu.dev/gomponents"

	"oncelog/console/ui"
	"oncelog/survey"
)

// fingerprint tells a record from a later one at the same offset, as in a topic that was recreated.
func fingerprint(rec survey.Record) string {
	return fmt.Sprintf("%x-%x-%x", rec.Time.UnixMilli(),
		crc32.ChecksumIEEE(rec.Key), crc32.ChecksumIEEE(rec.Value))
}

func resendDialog(r *ui.Request, rec record) g.Node {
	hint := "The copy has exactly this key, value and headers, but a new time."
	if rec.Transaction != "" && rec.Transaction != survey.Committed {
		hint += " It is in no transaction, so consumers receive it even if this record is aborted."
	}
	return r.Dialog(topicURL(resendPath, r.Param("name"), "partition", fmt.Sprint(rec.Partition),
		"offset", fmt.Sprint(rec.Offset), "shown", fingerprint(rec.Record)), "Send again",
		ui.Field{Name: "to", Label: "To topic", Value: r.Param("name"), Required: true, Hint: hint},
		ui.Field{Name: "toPartition", Label: "To partition", Type: "number",
			Hint: "If empty: the same one in this topic, and by the key in another."})
}

// resend copies a record within the broker, so no browser or format can change its bytes.
func resend(r *ui.Request) (ui.Done, error) {
	from, offset, err := placeOf(r)
	partition, partitionErr := number(r, "toPartition", 0, math.MaxInt32)
	err = cmp.Or(err, partitionErr)
	if err != nil {
		return ui.Done{}, err
	}
	to, err := survey.FindTopic(r.Context(), r.Cluster,
		cmp.Or(strings.TrimSpace(r.Param("to")), from.Topic))
	err = cmp.Or(err, checkChangeable(to))
	if err != nil {
		return ui.Done{}, err
	}
	rec, err := survey.ReadWholeRecord(r.Context(), r.Cluster, from, offset)
	switch {
	case err != nil:
		return ui.Done{}, fmt.Errorf("reading %s: %w", from, err)
	case rec.Error != "":
		return ui.Done{}, invalid("the record cannot be read: %s", rec.Error)
	case rec.Marker:
		return ui.Done{}, invalid("offset %d is a transaction marker, not a record", offset)
	case r.Param("shown") != "" && r.Param("shown") != fingerprint(rec):
		return ui.Done{}, ui.Errorf(http.StatusConflict,
			"nothing was sent, because offset %d now holds another record than was shown", offset)
	case partition >= 0 || to.Name != from.Topic:
		rec.Partition = int32(partition)
	}
	rec, err = survey.Produce(r.Context(), r.Cluster, to.Name, rec)
	if err != nil {
		return ui.Done{}, fmt.Errorf("writing to %s: %w", to.Name, err)
	}
	return ui.Done{
		Message: fmt.Sprintf("Sent offset %d of %s again, as offset %d of %s.", offset, from,
			rec.Offset, survey.TopicPartition{Topic: to.Name, Partition: rec.Partition}),
		Next: topicURL(recordPath, to.Name,
			"partition", fmt.Sprint(rec.Partition), "offset", fmt.Sprint(rec.Offset)),
		Data: map[string]int64{"partition": int64(rec.Partition), "offset": rec.Offset},
	}, nil
}
