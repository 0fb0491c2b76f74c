package main

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"oncelog/topology"
	"oncelog/topology/flow"
)

type order struct {
	Product string
	Cents   int
}

type payment struct{ Method string }

type sale = flow.Pair[order, payment]

var (
	orders   = topology.Topic[order]("orders")
	payments = topology.Topic[payment]("payments")
	unpaid   = topology.Topic[order]("unpaid")
	sales    = topology.Topic[flow.Windowed[int]]("sales")
)

func define() *topology.Topology {
	const grace = 10 * time.Second // for records that come out of order
	t := topology.New("shop", topology.Options{DeadLetters: true})
	paid := flow.Join(flow.From(t, "orders", orders), flow.From(t, "payments", payments),
		"paid", 10*time.Minute, grace)
	paid.LeftOnly.To(unpaid)

	byProduct := paid.Pairs.GroupBy(func(s sale) string { return s.Left.Product })
	cents := flow.Sum(func(s sale) int { return s.Left.Cents })
	flow.Window(byProduct, "sales", flow.Tumbling(time.Minute), cents).To(sales)
	return t
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := define().Run(ctx); err != nil {
		slog.Error("stopped", "error", err)
		os.Exit(1)
	}
}
