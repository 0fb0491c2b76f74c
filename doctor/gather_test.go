package doctor

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// routes is a network in which only its keys exist. An empty value refuses connections.
type routes map[string]string

func (r routes) dial(ctx context.Context, network, address string) (net.Conn, error) {
	switch to, ok := r[address]; {
	case !ok:
		return nil, &net.DNSError{Err: "no such host"}
	case to == "":
		return nil, syscall.ECONNREFUSED
	default:
		return new(net.Dialer).DialContext(ctx, network, to)
	}
}

var timedOut = regexp.MustCompile("no answer in|deadline|timeout|in time")

// gather tries again if the machine was too busy for the doctor's time limits.
func gather(t *testing.T, c survey.Cluster, r routes) (f Facts, outcomes []Outcome) {
	t.Helper()
	f, err := Gather(t.Context(), c, r.dial)
	for i := 0; i < 5 && timedOut.MatchString(fmt.Sprint(f, err)); i++ {
		f, err = Gather(t.Context(), c, r.dial)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range f.Attempts {
		outcomes = append(outcomes, a.Outcome)
	}
	return f, outcomes
}

func TestGatherSeesWhereEachAddressLeads(t *testing.T) {
	c := surveytest.StartThree(t)
	other := surveytest.Start(t)
	a := c.Addrs
	f, got := gather(t, c.OverSockets(t), routes{a[0]: a[0], a[1]: a[1], a[2]: a[2]})
	if !slices.Equal(got, []Outcome{Confirmed, Confirmed, Confirmed}) || len(f.Nodes) != 3 ||
		len(f.Budgets) != 3 || f.Clients == nil {
		t.Fatalf("%+v", f)
	}
	for _, n := range f.Nodes {
		if len(n.Links) != 4 || len(n.Dirs[0].SyncMicros) == 0 || n.Connections == 0 ||
			n.Skew.Abs() > n.SkewError+someSkew {
			t.Errorf("%+v", n)
		}
	}
	for _, found := range Judge(f).Findings {
		if found.Status != OK && slices.Contains(
			[]string{"nodes", "address", "links", "versions", "features", "clients"}, found.Check) {
			t.Errorf("%+v", found)
		}
	}

	f, got = gather(t, c, routes{a[0]: other.Addrs[0], a[1]: a[2], a[2]: ""})
	if !slices.Equal(got, []Outcome{OtherNode, OtherNode, Unreachable}) {
		t.Errorf("%+v", f.Attempts)
	}

	c.Stop(3)
	f, got = gather(t, c, routes{})
	broken := func(l report.HostLink) bool { return l.Error != "" && l.Node == 3 }
	if got[0] != Unresolved || len(f.Silent) != 1 || f.Silent[0].Node != 3 ||
		!slices.ContainsFunc(f.Nodes[0].Links, broken) {
		t.Errorf("%+v", f)
	}
}

func TestAttemptTellsTLSServersApart(t *testing.T) {
	for _, c := range []struct {
		host     string
		auth     tls.ClientAuthType
		want     Outcome
		mismatch bool
	}{
		{"127.0.0.1", tls.NoClientCert, Foreign, false},
		{"127.0.0.1", tls.RequireAnyClientCert, Unconfirmed, false},
		{"kafka-1", tls.RequireAnyClientCert, Unconfirmed, true},
	} {
		s := httptest.NewUnstartedServer(nil)
		s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
		s.TLS = &tls.Config{ClientAuth: c.auth}
		s.Config.ConnState = func(conn net.Conn, state http.ConnState) {
			if state == http.StateNew {
				conn.(*tls.Conn).Handshake()
				conn.Close()
			}
		}
		s.StartTLS()
		a := Attempt{HostListener: report.HostListener{Protocol: "SSL", Host: c.host, Port: 1}}
		n := Network(routes{a.address(): s.Listener.Addr().String()}.dial)
		if got, err := n.try(t.Context(), "id", &a); got != c.want || a.Mismatch != c.mismatch {
			t.Errorf("%+v: outcome %d, %v, mismatch %v", c, got, err, a.Mismatch)
		}
		s.Close()
	}
}

func TestTopicWithOneReplicaIsAWarning(t *testing.T) {
	c := surveytest.StartThree(t)
	surveytest.NewTopics(t, c, 1, "orders")
	f, _ := gather(t, c, nil)
	if !slices.ContainsFunc(Judge(f).Findings, func(found Finding) bool {
		return found.Check == "topics" && found.Status == Warning &&
			strings.HasSuffix(found.Evidence, ": orders")
	}) {
		t.Errorf("%+v", f.Fragile)
	}
}

func TestPartitionWithoutALeaderIsAFailure(t *testing.T) {
	c := surveytest.StartThree(t)
	surveytest.NewTopics(t, c, 3, "orders")
	c.Stop(3)
	surveytest.Until(t, func(context.Context) error {
		f, _ := gather(t, c, nil)
		for _, found := range Judge(f).Findings {
			if found.Status == Failure && strings.Contains(found.Remedy, "oncelog cluster elect") &&
				strings.HasPrefix(found.Evidence, "There is no leader for 1 partition: orders-") {
				return nil
			}
		}
		return fmt.Errorf("%+v", f.Fragile)
	})
}
