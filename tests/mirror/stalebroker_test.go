package mirror

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

// One broker has missed that the retention was raised, and that a right was revoked.
func TestBrokerWithOldRulesChangesNothing(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 3)
	source.run("topic create orders retention.ms=-1", 0)
	const (
		none = -1
		next = -2 // the broker that a pass asks next
	)
	var stale atomic.Int64
	stale.Store(none)
	for i, front := range source.fronts {
		front.point(source.backs[i], func(resp kmsg.Response) {
			switch r := resp.(type) {
			case *kmsg.DescribeACLsResponse:
				r.ErrorCode = 0
				if stale.Load() == int64(i) {
					grantOrders(r)
				}
			case *kmsg.DescribeConfigsResponse:
				if r.Resources[0].ResourceType == kmsg.ConfigResourceTypeTopic {
					stale.CompareAndSwap(next, int64(i))
				}
				if stale.Load() == int64(i) {
					shortenRetention(r, "orders")
				}
			}
		})
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()),
		"mirror.deleted.topic.retention.ms=0")
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCut(1)
	stale.Store(next)
	mirror.await("mirror", brokertest.AnyCode, " 0 ACLs", "ACLs that allow more",
		"orders: its new retention .* is not copied")
	mirror.await("mirror promote --timeout 2s", 1, "brokers report different")
	stale.Store(none)
	mirror.await("mirror promote", 0, "without loss")
	mirror.run("topic describe orders", 0, "retention.ms.*(-1|forever)")
}

func shortenRetention(resp *kmsg.DescribeConfigsResponse, topic string) {
	setConfig(resp, topic, "retention.ms", "15000")
}

func setConfig(resp *kmsg.DescribeConfigsResponse, topic, name, value string) {
	for _, r := range resp.Resources {
		i := slices.IndexFunc(r.Configs, func(e kmsg.DescribeConfigsResponseResourceConfig) bool {
			return e.Name == name
		})
		if r.ResourceName == topic && i >= 0 {
			r.Configs[i].Value = &value
		}
	}
}

func grantOrders(resp *kmsg.DescribeACLsResponse) {
	granted := kmsg.DescribeACLsResponseResource{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "orders",
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		ACLs: []kmsg.DescribeACLsResponseResourceACL{{
			Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationRead,
			PermissionType: kmsg.ACLPermissionTypeAllow,
		}},
	}
	resp.ErrorCode = 0
	resp.Resources = append(resp.Resources, granted)
}

// Only one broker keeps all records by default, and the login may not read the settings of brokers.
func TestUnevenDefaultsAreFoundInTheTopics(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 3, "log.retention.ms=-1")
	source.createTopics(1, "orders")
	for i, front := range source.fronts {
		front.point(source.backs[i], func(resp kmsg.Response) {
			r, ok := resp.(*kmsg.DescribeConfigsResponse)
			switch {
			case !ok:
			case r.Resources[0].ResourceType == kmsg.ConfigResourceTypeBroker:
				r.Resources[0].ErrorCode = kerr.ClusterAuthorizationFailed.Code
				r.Resources[0].Configs = nil
			case i != 1 || len(r.Resources[0].Configs) > 10: // It never has its turn.
				shortenRetention(r, "orders")
			}
		})
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.awaitCut(1)
	mirror.await("mirror promote", 0, "without loss")
	mirror.run("topic describe orders", 0, "retention.ms.*(-1|forever)")
}

func TestCutoverWaitsForABrokerThatLacksTheSettingsOfAGroup(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 3)
	source.createTopics(1, "orders")
	source.run("kafka-configs --alter --entity-type groups --entity-name workers "+
		"--add-config share.auto.offset.reset=earliest", 0)
	source.fronts[0].point(source.backs[0], func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.ListConfigResourcesResponse); ok {
			r.ConfigResources = nil
		}
	})
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCut(1)
	mirror.run("mirror promote --timeout 5s", 1, "brokers report different")
}

// The mirror remembers two brokers with short defaults, and the one that is left then keeps all.
func TestRememberedDefaultsKeepNoLessThanTheSource(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "log.retention.ms=3600000")
	source.createTopics(1, "orders")
	var isGone atomic.Bool
	second := newProxy(t, "")
	host, port, _ := net.SplitHostPort(second.addr)
	number, _ := strconv.Atoi(port)
	rewrite := func(isSecond bool) func(kmsg.Response) {
		return func(resp kmsg.Response) {
			switch r := resp.(type) {
			case *kmsg.MetadataResponse:
				if !isGone.Load() {
					r.Brokers = append(r.Brokers,
						kmsg.MetadataResponseBroker{NodeID: 2, Host: host, Port: int32(number)})
				}
			case *kmsg.DescribeConfigsResponse:
				if r.Resources[0].ResourceType == kmsg.ConfigResourceTypeBroker {
					r.Resources[0].ErrorCode = kerr.ClusterAuthorizationFailed.Code
					r.Resources[0].Configs = nil
				} else if isSecond {
					shortenRetention(r, "orders")
				}
			}
		}
	}
	source.rewrite(rewrite(false))
	second.point(source.backs[0], rewrite(true))
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()), "log.retention.ms=-1")
	mirror.awaitCut(1)
	isGone.Store(true)
	source.run("config set log.retention.ms=-1", 0)
	mirror.await("mirror promote", 0, "without loss")
	out := mirror.run("kafka-configs --describe --all --topic orders", 0)
	if !strings.Contains(out, " retention.ms=-1 ") {
		t.Errorf("the topic keeps less than on the source:\n%s", out)
	}
}
