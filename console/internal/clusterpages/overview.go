package clusterpages

import (
	"net"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	g "maragu.dev/gomponents"

	"oncelog/console/ui"
	"oncelog/survey"
)

// Register adds the pages to s.
func Register(s *ui.Site, _ prometheus.Gatherer) {
	ui.Get(s, ui.Root, loadOverview, renderOverview)
}

func loadOverview(r *ui.Request) (ui.List[survey.Node], error) {
	nodes, err := survey.Nodes(r.Context(), r.Cluster)
	return ui.Paginate(r, nodes, ui.Listing[survey.Node]{
		Text: func(n survey.Node) string { return n.Host },
	}), err
}

func renderOverview(r *ui.Request, nodes ui.List[survey.Node]) ui.View {
	return ui.View{Title: "Overview", Body: ui.Table[survey.Node]{
		Label: "Nodes",
		Columns: []ui.Column[survey.Node]{
			{Title: "Address", Cell: func(n survey.Node) g.Node {
				return ui.Name(net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port))))
			}},
			{Title: "Node", Numeric: true, Cell: func(n survey.Node) g.Node {
				return ui.Number(n.ID)
			}},
		},
	}.Paged(r, nodes)}
}
