package clusterpages

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/protocol/report"
	"oncelog/survey"
)

type setting = report.NodeSetting

type settingsPage struct {
	nodeHead
	Settings ui.List[setting] `json:"settings"`
	// Partial means that the node is of v0.5.0, which omits most of Oncelog's own settings.
	Partial bool `json:"partial,omitempty"`
}

func loadSettings(r *ui.Request) (page settingsPage, err error) {
	page.nodeHead, err = loadNodeHead(r)
	if err != nil {
		return page, err
	}
	var all []setting
	err = page.ask(r, func(ctx context.Context, node int32) error {
		settings, complete, err := survey.NodeSettings(ctx, r.Cluster, node)
		all = settings
		page.Partial = err == nil && !complete
		return err
	})
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return page, err
	}
	page.Settings = ui.Paginate(r, all, ui.Listing[setting]{Text: func(s setting) string {
		return s.Name + "=" + s.Value + " " + s.Source + " " + s.Origin
	}})
	return page, nil
}

func renderSettings(r *ui.Request, page settingsPage) ui.View {
	table := ui.Table[setting]{
		Label: "Settings",
		Empty: ui.Empty("The settings are unknown",
			h.P(g.Text("Only the node itself has them, and it does not answer."))),
		Columns: []ui.Column[setting]{
			{Title: "Setting", Cell: func(s setting) g.Node {
				return g.Group{
					ui.Name(s.Name),
					g.If(s.Ignored, g.Group{g.Text(" "), ui.Badge(ui.Warn, "no effect")}),
					h.Div(h.Class("aside"), ui.Muted(s.Doc)),
				}
			}},
			{Title: "Value", Cell: settingValue},
			{Title: "Source", Cell: settingSource},
		},
	}
	return page.view(r,
		g.If(page.Partial, ui.Notice(ui.Info, g.Text("This node runs an earlier release. It "+
			"reports Kafka's settings, but Oncelog's own only if they were set while it runs."))),
		h.Div(h.Class("settings"), table.Paged(r, page.Settings)))
}

func settingValue(s setting) g.Node {
	switch {
	case s.Secret && s.Source != report.SourceDefault:
		return ui.Badge(ui.Plain, "hidden")
	case s.Value == "" && s.Source == report.SourceDefault:
		return ui.Muted("not set")
	}
	var items g.Group // so that a long list wraps at its commas
	for item := range strings.SplitAfterSeq(s.Value, ",") {
		items = append(items, g.If(item != "" || s.Value == "", ui.Name(item)))
	}
	return g.Group{items, h.Div(h.Class("muted"), ui.InWords(s.Name, s.Value))}
}

func settingSource(s setting) g.Node {
	if s.Source == report.SourceDefault {
		return ui.Muted(s.Source)
	}
	return g.Group{
		ui.Badge(ui.Info, s.Source), g.If(s.Origin != "", h.Div(h.Small(ui.Name(s.Origin)))),
	}
}
