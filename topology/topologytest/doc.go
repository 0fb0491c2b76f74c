// Package topologytest runs a topology without a broker, in one goroutine, under seeded failures.
//
//	func TestTotals(t *testing.T) {
//		topologytest.Run(t, shop, func(d *topologytest.Driver) { // shop: see package topology
//			d.Send(orders, "", Order{"ada", 250})
//			d.Send(orders, "", Order{"ada", 100})
//			d.Drain()
//			if got := topologytest.Table[int](d, "totals")["ada"]; got != 350 {
//				t.Errorf("total is %d", got)
//			}
//		})
//	}
//
// The lanes are the production code. The seed decides where batches end and in which order they are
// processed. It ends sessions between any two steps, loses commits and their responses, lets a
// second process take lanes from a running first one, and compacts the lane logs.
//
// The driver also calls commit functions twice, except those of Outside stages. It fails the test
// if the two calls have different effects, or if one modifies a table value in place.
//
// Time passes only in [Driver.Advance]. Retries are immediate, and Options.Timeout does not apply.
// Records may have any timestamps, whatever the driver's clock. A view from topology.Global has
// every record that was sent to its topic.
package topologytest
