package topicpages

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"oncelog/console/ui"
	"oncelog/internal/recordline"
	"oncelog/protocol"
	"oncelog/survey"
)

// Limits on the text shown for one key or value.
const (
	listKeyBytes   = 120
	listValueBytes = 400
	listLines      = 5
	recordBytes    = 256 << 10
)

// tailRecords is the most that one poll of a live tail returns. It skips older ones to stay live.
const tailRecords = 100

type recordsPage struct {
	head
	survey.RecordPage
	Records     []record  `json:"records"`
	NewestFirst bool      `json:"newestFirst"`
	Older       string    `json:"older,omitempty"` // the URL of the next page in that direction
	Newer       string    `json:"newer,omitempty"`
	Search      *progress `json:"search,omitempty"`
	Skipped     int64     `json:"skippedOffsets,omitempty"` // by a live tail; Older leads to them
	Recreated   bool      `json:"recreated,omitempty"`      // the topic, since the last poll
	Error       string    `json:"error,omitempty"`

	query   survey.RecordQuery
	formats formats
	search  search
	live    bool
	compact bool
}

// progress sums up a search over its pages. The link to the next page carries it.
type progress struct {
	Searched  int64      `json:"searchedOffsets"`
	Found     int64      `json:"found"`
	Undecoded *undecoded `json:"undecoded,omitempty"`
}

func (p progress) String() string {
	if u := p.Undecoded; u != nil {
		return fmt.Sprintf("%d.%d.%d.%d", p.Searched, p.Found, u.Partition, u.Offset)
	}
	return fmt.Sprintf("%d.%d", p.Searched, p.Found)
}

// parseProgress treats what it cannot read as no progress, since only a message depends on it.
func parseProgress(text string) (p progress) {
	var u undecoded
	_, err := fmt.Sscanf(text, "%d.%d.%d.%d", &p.Searched, &p.Found, &u.Partition, &u.Offset)
	if err == nil {
		p.Undecoded = &u
	}
	return p
}

func (p pages) loadRecords(r *ui.Request) (page recordsPage, err error) {
	page.head, err = loadHead(r)
	if err != nil {
		return page, err
	}
	page.formats = p.formats(r)
	page.live = r.Checked("live")
	page.compact, err = isCompact(r)
	if err != nil {
		return page, err
	}
	err = p.readPage(r, &page)
	if err != nil && !r.WantsJSON() {
		page.Error = err.Error()
		err = nil // so that the form can be corrected
	}
	return page, err
}

func (p pages) readPage(r *ui.Request, page *recordsPage) error {
	d, err := p.decoder(r, page.formats)
	if err != nil {
		return err
	}
	page.search, err = parseSearch(r, d)
	if err != nil {
		return err
	}
	err = page.parseQuery(r)
	if err == nil && page.live {
		err = page.readTail(r)
	} else if err == nil {
		err = page.read(r)
	}
	if err != nil {
		return err
	}
	raw := page.RecordPage.Records
	page.Records = d.show(r, raw, listKeyBytes, listValueBytes, 3)
	for i, found := range page.search.find(r.Context(), raw) {
		page.Records[i].Found = found
	}
	if !page.live && page.query.Backward != page.NewestFirst {
		slices.Reverse(page.Records)
	}
	return nil
}

// moved returns the URL of this page at another position.
func moved(r *ui.Request, pairs ...string) string {
	return r.With(append([]string{
		"before", "", "after", "", "since", "", "progress", "", rememberParam, "",
	}, pairs...)...)
}

func (page *recordsPage) read(r *ui.Request) (err error) {
	page.RecordPage, err = survey.ReadRecords(r.Context(), r.Cluster, page.query)
	if err != nil {
		return err
	}
	var sum string
	if page.search.active() {
		before := parseProgress(r.Param("progress"))
		page.Search = &progress{
			before.Searched + page.Scanned, before.Found + int64(len(page.RecordPage.Records)),
			cmp.Or(before.Undecoded, page.search.undecoded),
		}
		sum = page.Search.String()
	}
	link := func(direction, cursor, sum string) string {
		if cursor == "" {
			return ""
		}
		return moved(r, direction, cursor, "progress", sum)
	}
	if page.query.Backward {
		page.Older = link("before", page.Next, sum)
		page.Newer = link("after", page.Previous, "")
	} else {
		page.Older = link("before", page.Previous, "")
		page.Newer = link("after", page.Next, sum)
	}
	return nil
}

func (page *recordsPage) readTail(r *ui.Request) error {
	since := r.Param("since")
	if since != "" {
		page.query.Limit = tailRecords
	}
	tail, err := survey.TailRecords(r.Context(), r.Cluster, page.query, since)
	page.RecordPage = tail.RecordPage
	page.Recreated = tail.Recreated
	page.NewestFirst = true
	page.Newer = moved(r, "since", tail.Position)
	if since != "" && tail.Remaining > 0 {
		page.Skipped = tail.Remaining
		page.Older = moved(r, "live", "", "before", tail.Next)
	}
	if page.search.undecoded != nil {
		page.Search = &progress{Undecoded: page.search.undecoded}
	}
	return err
}

// destination reads a position in a topic, which is fallback if the parameter is empty.
func destination(r *ui.Request, name, fallback string) (survey.Destination, error) {
	text := cmp.Or(strings.TrimSpace(r.Param(name)), fallback)
	if n, err := r.Int(name, -1); err == nil && strings.Contains(text, ",") {
		text = fmt.Sprint(n) // as pages show offsets
	}
	d, err := survey.ParseDestination(text)
	if err != nil {
		return d, invalid("%w", err)
	}
	return d, nil
}

func (page *recordsPage) parseQuery(r *ui.Request) error {
	t := page.Topic
	q := &page.query
	partition, err := number(r, "partition", 0, math.MaxInt32)
	if err != nil {
		return err
	}
	*q = survey.RecordQuery{
		Topic: t.Name, Partition: int32(partition), Limit: ui.PageSize,
		Markers: r.Checked("markers"), Cursor: cmp.Or(r.Param("before"), r.Param("after")),
	}
	q.From, err = destination(r, "from", "latest")
	if err != nil {
		return err
	}
	latest, _ := survey.ParseDestination("latest")
	page.NewestFirst = q.From == latest
	q.Backward = r.Param("before") != "" || page.NewestFirst && q.Cursor == ""
	page.search.restrict(r.Context(), q)
	if !q.Markers && q.Key == nil {
		q.Hide = recordline.Bookkeeping
	}
	if partition < 0 && t.Partitions > survey.MaxMergedPartitions {
		q.Partition = 0
		if q.Key != nil {
			q.Partition = protocol.KeyPartition(q.Key, int32(t.Partitions))
		}
	}
	return nil
}
