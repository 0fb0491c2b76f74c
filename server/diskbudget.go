package server

import (
	"context"

	"oncelog/budget"
	"oncelog/network"
)

// A diskBudget connects the budget's keeper to the startup steps and the reports.
type diskBudget struct{ *budget.Keeper }

func (b diskBudget) start(context.Context) error {
	b.Start()
	return nil
}

func (b diskBudget) stop(context.Context) error {
	b.Stop()
	return nil
}

func (b diskBudget) report(_ context.Context, _ *network.Request, preview string) (any, error) {
	return b.Report(preview)
}
