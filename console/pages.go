package console

import (
	"cmp"

	"oncelog/console/internal/accesspages"
	"oncelog/console/internal/backuppages"
	"oncelog/console/internal/clientpages"
	"oncelog/console/internal/clusterpages"
	"oncelog/console/internal/diskpages"
	"oncelog/console/internal/doctorpages"
	"oncelog/console/internal/explainpages"
	"oncelog/console/internal/grouppages"
	"oncelog/console/internal/topicpages"
	"oncelog/console/ui"
	"oncelog/schema"
	"oncelog/survey"
)

func newSite(o Options, counter *survey.Counter) *ui.Site {
	s := ui.NewSite()
	s.NodeID = o.NodeID
	s.Version = o.Version
	s.Audit = o.Audit
	clusterpages.Register(s)
	diskpages.Register(s)
	backuppages.Register(s)
	doctorpages.Register(s)
	explainpages.Register(s)
	clientpages.Register(s)
	accesspages.Register(s, o.Authorizer)
	topicpages.Register(s, cmp.Or(o.Schemas, new(schema.Library)))
	grouppages.Register(s, counter)
	return s
}
