package grouppages

import (
	"math"
	"net/http"
	"strconv"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

const (
	groupsPath        = "/ui/groups"
	groupPath         = "/ui/groups/view"
	previewPath       = "/ui/groups/preview"
	movePath          = "/ui/groups/move"
	deletePath        = "/ui/groups/delete"
	deleteOffsetsPath = "/ui/groups/delete-offsets"
	redrivePath       = "/ui/groups/redrive"
	transactionsPath  = "/ui/transactions"
	transactionPath   = "/ui/transactions/view"
	idsPath           = "/ui/transactions/ids"
	abortPath         = "/ui/transactions/abort"
	abortHangingPath  = "/ui/transactions/abort-hanging"
)

type pages struct {
	site    *ui.Site
	counter *survey.Counter
}

// Register adds the pages to s.
func Register(s *ui.Site, counter *survey.Counter) {
	p := pages{s, counter}
	ui.Get(s, groupsPath, p.loadGroups, p.groupsView)
	ui.Get(s, groupPath, p.loadGroup, p.groupView)
	ui.Get(s, previewPath, p.loadPreview, p.previewView)
	ui.Post(s, movePath, resetOffsets)
	ui.Post(s, deletePath, deleteGroup)
	ui.Post(s, deleteOffsetsPath, deleteOffsets)
	ui.Post(s, redrivePath, redrive)
	ui.Get(s, transactionsPath, p.loadTransactions, p.transactionsView)
	ui.Get(s, transactionPath, p.loadTransaction, p.transactionView)
	ui.Get(s, idsPath, loadIDs, p.idsView)
	ui.Post(s, abortPath, abort)
	ui.Post(s, abortHangingPath, abortHanging)
}

// link shows text as a link to another section's page, if the site has that page.
func (p pages) link(text, path string, query ...string) g.Node {
	if !p.site.Has(path) {
		return ui.Name(text)
	}
	return ui.Link(ui.URL(path, query...), text)
}

func (p pages) topicLink(topic string) g.Node {
	return p.link(topic, "/ui/topics/view", "name", topic)
}

func (p pages) partitionLink(tp survey.TopicPartition) g.Node {
	return p.link(tp.String(), "/ui/topics/view", "name", tp.Topic)
}

func (p pages) nodeLink(id int32) g.Node {
	return p.link("Node "+itoa(id), "/ui/nodes/view", "id", itoa(id))
}

func (p pages) explainButton(kind, name, text string) g.Node {
	return g.If(p.site.Has("/ui/explain"), ui.Button(ui.URL("/ui/explain", kind, name), text))
}

// number shows a count, marked if it is an upper bound.
func number(n int64, estimated bool) g.Node {
	if !estimated || n == 0 {
		return ui.Number(n)
	}
	return h.Span(h.Title("At most this many: not all records have been counted"),
		g.Text("≤\u00a0"), ui.Number(n))
}

func records(n survey.Count) g.Node { return number(n.Records, n.Estimated) }

// bothCounts shows a count, and below it that of read_committed if it differs.
func bothCounts(n survey.Count) g.Node {
	if n.ReadCommitted == n.Records {
		return records(n)
	}
	return twoLines(records(n),
		number(n.ReadCommitted, n.Estimated), g.Text("\u00a0read_committed"))
}

func twoLines(first g.Node, second ...g.Node) g.Node {
	return g.Group{first, h.Br(), h.Small(second...)}
}

func estimateNote(estimated bool) g.Node {
	return g.If(estimated, h.P(ui.Muted("≤ marks an upper bound, which counts offsets where "+
		"records have not been read. Each reload reads more of the topics that you may read.")))
}

func itoa[N int16 | int32 | int64](n N) string { return strconv.FormatInt(int64(n), 10) }

// required returns a parameter that must be a number from 0 to limit.
func required(r *ui.Request, name string, limit int64) (int64, error) {
	n, err := r.Int(name, -1)
	if err == nil && (n < 0 || n > limit) {
		err = ui.Errorf(http.StatusBadRequest, "%s must be a number from 0 to %d", name, limit)
	}
	return n, err
}

func requiredPartition(r *ui.Request) (int32, error) {
	n, err := required(r, "partition", math.MaxInt32)
	return int32(n), err
}
