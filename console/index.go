package console

import (
	"context"
	_ "embed"
	"html"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// indexPage has placeholders in element content only. It is not an html/template, which would keep
// the linker from dropping unused methods and add megabytes to the binary.
//
//go:embed index.html
var indexPage string

// index serves the front page.
func (c *Console) index(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), probeTimeout)
	defer cancel()
	state := "ready"
	cluster := ""
	brokers := []string{}
	nodes := []string{}
	if err := c.checkReady(ctx); err != nil {
		state = "not ready: " + err.Error()
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version = 2
	req.IncludeFencedBrokers = true
	if resp, err := roundTrip[*kmsg.DescribeClusterResponse](ctx, c.request, req); err == nil {
		cluster = resp.ClusterID
		for _, b := range resp.Brokers {
			brokers = append(brokers, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
			node := strconv.Itoa(int(b.NodeID))
			if b.NodeID == c.nodeID {
				node += " (this one)"
			}
			if b.IsFenced {
				node += " (fenced)"
			}
			nodes = append(nodes, node)
		}
	}
	link := ""
	if c.site != nil {
		link = `<p><a href="ui/">Open the console</a></p>`
		if a := c.authenticator; a.mayUsePages(r) || a.needsPassword(r) || a.links.appliesTo(r) {
			w.Header().Set("Refresh", "0; url=ui/") // browsers obey it, and the status stays 200
		}
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	strings.NewReplacer(
		"{console}", link,
		"{state}", html.EscapeString(state),
		"{brokers}", html.EscapeString(strings.Join(brokers, ",")),
		"{nodes}", strings.Join(nodes, ", "),
		"{cluster}", html.EscapeString(cluster),
		"{version}", html.EscapeString(c.version),
	).WriteString(w, indexPage)
}
