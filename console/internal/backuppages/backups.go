package backuppages

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	path    = "/ui/backups"
	nowPath = path + "/now"
)

// Register adds the page and its action.
func Register(s *ui.Site) {
	ui.Get(s, path, load, render)
	ui.Post(s, nowPath, backUpNow)
}

type status struct {
	report.BucketStatus
	Concerns []string `json:"concerns"` // the problems as the page words them
}

func load(r *ui.Request) (status, error) {
	b, err := survey.DescribeBucket(r.Context(), r.Cluster)
	return status{b, append([]string{}, survey.BucketProblems(&b)...)}, err
}

func backUpNow(r *ui.Request) (ui.Done, error) {
	since, err := survey.RequestBackup(r.Context(), r.Cluster, "")
	return ui.Done{
		Message: "A backup was requested.", Next: path, Data: map[string]time.Time{"since": since},
	}, ui.OrStatus(http.StatusBadRequest, err)
}

func render(r *ui.Request, s status) ui.View {
	view := ui.View{Title: "Backups and tiers"}
	problems := g.Map(s.Concerns, func(text string) g.Node {
		return ui.Notice(ui.Bad, g.Text(ui.Sentence(text)))
	})
	if s.URL == "" {
		view.Body = g.Group{problems, ui.Empty("This cluster has no bucket",
			h.P(g.Text("Backups and tiered topics need one. This sets "+
				"remote.log.storage.url on every node:")),
			ui.Command("oncelog backup setup s3://BUCKET/PREFIX"))}
		return view
	}
	view.Lead = g.Group{g.Text("Bucket "), h.Code(ui.Name(s.URL))}
	view.Actions = g.Group{ui.Button(path, "Refresh"), r.Form(nowPath, "Back up now")}
	view.Body = g.Group{problems, backups(r, s), restores(s), tiers(r, s), histories(r, s)}
	return view
}

func duration(millis int64) g.Node { return ui.Duration(time.Duration(millis) * time.Millisecond) }

func backups(r *ui.Request, s status) g.Node {
	last := ui.Muted("None yet")
	if !s.LastPoint.IsZero() { // The age is measured on the node's clock.
		last = g.Group{ui.Time(s.LastPoint), g.Text(", "), duration(s.AgeMillis), g.Text(" ago")}
	}
	schedule := g.Text("Only on request")
	if s.IntervalMillis > 0 {
		schedule = g.Group{g.Text("Every "), duration(s.IntervalMillis)}
	}
	sample := ui.Muted("None yet")
	if !s.Verified.IsZero() {
		sample = r.Ago(s.Verified)
	}
	encryption := g.Text("No key is set")
	if s.KeyID != "" {
		encryption = g.Group{g.Text("With the key "), h.Code(ui.Name(s.KeyID))}
	}
	return ui.Section("Backups", ui.Facts(
		ui.Fact("Last backup", last),
		nextBackup(r, s),
		ui.Fact("Schedule", schedule),
		ui.Fact("Retention", duration(s.RetentionMillis),
			ui.Muted("; the last backup never expires")),
		ui.Fact("Last sample read back", sample),
		ui.Fact("Encryption", encryption)))
}

// nextBackup shows what has become of a backup that is newer than the last complete one.
func nextBackup(r *ui.Request, s status) g.Node {
	switch {
	case s.Running:
		return ui.Fact("Next backup", ui.Badge(ui.Info, "running"), g.Text(" "),
			ui.Bytes(s.CopiedBytes), g.Text(" uploaded"))
	case s.Requested:
		return ui.Fact("Next backup", ui.Badge(ui.Info, "requested"))
	case s.Failed.After(s.LastPoint):
		return ui.Fact("Requested backup", ui.Badge(ui.Bad, "failed"), g.Text(" "), r.Ago(s.Failed))
	}
	return nil
}

func restores(s status) g.Node {
	type row = report.TopicRestore
	return g.If(len(s.Restores) > 0, ui.Section("Restored topics", ui.Table[row]{
		Label: "Restored topics", Columns: []ui.Column[row]{
			{Title: "Topic", Cell: func(x row) g.Node { return topicLink(x.Topic) }},
			{Title: "Backup", Cell: func(x row) g.Node { return ui.Time(x.Time) }},
			{Title: "Size", Numeric: true, Cell: func(x row) g.Node { return ui.Bytes(x.Bytes) }},
			{Title: "State", Cell: restoreState},
		},
	}.Of(s.Restores)))
}

func restoreState(x report.TopicRestore) g.Node {
	switch {
	case x.Phase != report.Restored:
		return g.Group{ui.Badge(ui.Info, "running"), g.Text(" "), ui.Bytes(x.CopiedBytes)}
	case len(x.Losses) > 0:
		return ui.Badge(ui.Bad, "incomplete")
	}
	return ui.Badge(ui.Good, "complete")
}

func topicLink(name string) g.Node { return ui.Link(ui.URL("/ui/topics/view", "name", name), name) }

func tiers(r *ui.Request, s status) g.Node {
	if s.TieredTopics == 0 {
		return ui.Section("Tiers", ui.Empty("No topic is tiered", h.P(
			g.Text("A topic with "), h.Code(g.Text("remote.storage.enable=true")),
			g.Text(" keeps its older segments in the bucket."))))
	}
	sizes := s.TierSizes
	list := ui.Paginate(r, slices.Sorted(maps.Keys(sizes)), ui.Listing[string]{
		Text: func(name string) string { return name }, Default: "-size",
		Sorts: map[string]func(a, b string) int{
			"name": cmp.Compare[string],
			"size": func(a, b string) int { return cmp.Compare(sizes[a], sizes[b]) },
		},
	})
	return ui.Section("Tiers",
		ui.Stats(
			ui.Stat("Tiered topics", ui.Number(s.TieredTopics)),
			// A leader that cannot read its manifest counts nothing.
			ui.Stat("In the bucket", g.If(len(s.Problems) > 0, g.Text("≥ ")),
				ui.Bytes(s.TieredBytes)),
			ui.Stat("Waiting to be copied", ui.Bytes(s.WaitingBytes)),
			g.If(s.WaitingMillis > 0, ui.Stat("Longest wait", duration(s.WaitingMillis)))),
		g.If(len(s.Held) > 0, g.Group{
			h.H3(g.Text("Held up by open transactions")), heldTable.Of(s.Held),
		}),
		h.H3(g.Text("Topics")),
		ui.Table[string]{Label: "Tiered topics", Columns: []ui.Column[string]{
			{Title: "Topic", Sort: "name", Cell: topicLink},
			{Title: "In the bucket", Sort: "size", Numeric: true, Cell: func(name string) g.Node {
				return ui.Bytes(sizes[name])
			}},
		}}.Paged(r, list))
}

var heldTable = ui.Table[report.HeldTier]{
	Label: "Partitions that wait for a transaction",
	Columns: []ui.Column[report.HeldTier]{
		{Title: "Topic", Cell: func(t report.HeldTier) g.Node { return topicLink(t.Topic) }},
		{Title: "Partition", Numeric: true, Cell: func(t report.HeldTier) g.Node {
			return ui.Number(t.Partition)
		}},
		{Title: "From offset", Numeric: true, Cell: func(t report.HeldTier) g.Node {
			return ui.Number(t.Offset)
		}},
		{Title: "Transaction", Cell: func(t report.HeldTier) g.Node {
			if t.TransactionalID == "" {
				return g.Textf("of producer %d", t.ProducerID)
			}
			id := t.TransactionalID
			return ui.Link(ui.URL("/ui/transactions/view", "name", id), id)
		}},
	},
}

func histories(r *ui.Request, s status) g.Node {
	type row = report.BucketHistory
	rows := slices.Clone(s.Histories)
	slices.SortStableFunc(rows, func(a, b row) int { return b.LastBackup.Compare(a.LastBackup) })
	own := func(x row) bool { return x.Name == s.History }
	if s.History != "" && !slices.ContainsFunc(rows, own) { // It has not been listed yet.
		rows = slices.Insert(rows, 0, row{Name: s.History, Backups: -1})
	}
	return ui.Section("Histories",
		h.P(g.Text("Each cluster, and each copy of one, writes to a history of its own. Other "+
			"histories stay until "), h.Code(g.Text("oncelog backup remove")),
			g.Text(" deletes them. The numbers are those of the last listing of the bucket.")),
		ui.Table[row]{
			Label: "Histories", Empty: ui.Empty("This cluster has not begun its history yet"),
			Columns: []ui.Column[row]{
				{Title: "History", Cell: func(x row) g.Node { return ui.Name(x.Name) }},
				{Title: "Written by", Cell: func(x row) g.Node { return writer(x, s.History) }},
				{Title: "Backups", Numeric: true, Cell: func(x row) g.Node {
					return ui.Number(x.Backups)
				}},
				{Title: "Last backup", Cell: func(x row) g.Node { return ui.Time(x.LastBackup) }},
			},
		}.Paged(r, ui.Paginate(r, rows, ui.Listing[row]{Prefix: "h"})))
}

func writer(x report.BucketHistory, own string) g.Node {
	switch {
	case x.Name == own:
		return ui.Badge(ui.Good, "this cluster")
	case x.SameCluster:
		return g.Text("a cluster with the same id")
	}
	return g.Text("another cluster")
}
