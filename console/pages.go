package console

import (
	"oncelog/console/internal/clientpages"
	"oncelog/console/internal/clusterpages"
	"oncelog/console/internal/doctorpages"
	"oncelog/console/ui"
)

func newSite(o Options) *ui.Site {
	s := ui.NewSite()
	s.NodeID, s.Version = o.NodeID, o.Version
	clusterpages.Register(s)
	doctorpages.Register(s)
	clientpages.Register(s)
	return s
}
