package doctorpages

import (
	"fmt"
	"net"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/doctor"
)

const path = "/ui/doctor"

var tones = map[doctor.Status]ui.Tone{
	doctor.OK: ui.Good, doctor.Warning: ui.Warn, doctor.Failure: ui.Bad,
}

// Register adds the page.
func Register(s *ui.Site) { ui.Get(s, path, load, render) }

func load(r *ui.Request) (doctor.Result, error) {
	facts, err := doctor.Gather(r.Context(), r.Cluster, new(net.Dialer).DialContext)
	facts.FromNode = true
	return doctor.Judge(facts), err
}

func render(r *ui.Request, result doctor.Result) ui.View {
	var problems, passed []g.Node
	for _, f := range result.Findings {
		label := f.Check
		if f.Node != doctor.AllNodes {
			label = fmt.Sprintf("%s, node %d", f.Check, f.Node)
		}
		if f.Status == doctor.OK {
			passed = append(passed, ui.Fact(label, g.Text(f.Evidence)))
			continue
		}
		problems = append(problems, ui.Notice(tones[f.Status],
			h.P(ui.Badge(tones[f.Status], string(f.Status)), g.Text(" "), h.Strong(g.Text(label))),
			h.P(g.Text(f.Evidence)), h.P(h.Strong(g.Text("Fix: ")), g.Text(f.Remedy))))
	}
	return ui.View{
		Title: "Doctor", Lead: g.Text(result.Summary), Actions: ui.Button(path, "Check again"),
		Body: g.Group{
			g.If(problems != nil, ui.Section("Needs attention", problems...)),
			ui.Section("Passed", ui.Facts(passed...)),
			ui.Section("From where the clients are",
				h.P(g.Textf("Here, addresses and clocks are seen from node %d. To see them as a "+
					"client does, run this on its machine:", r.NodeID)),
				ui.Command("oncelog doctor --bootstrap-server HOST:PORT")),
		},
	}
}
