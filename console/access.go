package console

import (
	"crypto/rand"
	"net"
	"net/http"
	"net/netip"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
)

const anonymous = "User:ANONYMOUS"

// withCaller tells next who is calling; see ui.CallerOf. The request has passed the gate, so any
// password or certificate that the port asks for is verified.
func withCaller(o Options, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isProbe(r) { // not verified
			next.ServeHTTP(w, r)
			return
		}
		c := ui.Caller{Principal: anonymous, Source: sourceOf(r), Local: whyNotLocal(r) == ""}
		if o.Identify != nil {
			user, _, _ := r.BasicAuth()
			if principal := o.Identify(user, r.TLS); principal != "" {
				c.Principal, c.LoggedIn = principal, true
			}
		}
		if o.As != nil {
			c.Cluster = o.As(c.Principal, c.Source)
		}
		next.ServeHTTP(w, ui.WithCaller(r, c))
	})
}

func sourceOf(r *http.Request) netip.Addr {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	return peer.Addr().Unmap().WithZone("")
}

// whyNotLocal returns "" if r comes straight from a program on this machine. The Host header counts
// because a foreign site can point its own name at 127.0.0.1, and a proxy on this machine connects
// from there on behalf of anyone.
func whyNotLocal(r *http.Request) string {
	if source := sourceOf(r); !source.IsLoopback() {
		return "it comes from " + source.String() + ", which is not a loopback address"
	}
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Forwarded-") || name == "Forwarded" || name == "Via" ||
			name == "X-Real-Ip" {
			return "it was forwarded by a proxy"
		}
	}
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.Trim(r.Host, "[]")
	}
	ip, _ := netip.ParseAddr(host)
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if !ip.IsLoopback() && host != "localhost" && !strings.HasSuffix(host, ".localhost") {
		return "it is addressed to " + host + " instead of localhost or 127.0.0.1"
	}
	return ""
}

func mayUsePages(r *http.Request) bool {
	c := ui.CallerOf(r)
	return c.LoggedIn || c.Local
}

func (c *Console) pages(w http.ResponseWriter, r *http.Request) {
	switch {
	case c.site == nil:
		http.Error(w, "the console is off; see http.console.enable", http.StatusNotFound)
	case mayUsePages(r):
		c.site.ServeHTTP(w, r)
	default:
		refuse(w, r)
	}
}

func refuse(w http.ResponseWriter, r *http.Request) {
	reason := "without a login the console is open only on the broker's own machine, and this " +
		"request does not count as local: " + whyNotLocal(r)
	protocol := "SASL_PLAINTEXT"
	if r.TLS != nil {
		protocol = "SASL_SSL"
	}
	password := rand.Text() // people paste examples as they are
	jaas := "org.apache.kafka.common.security.plain.PlainLoginModule required " +
		`user_admin="` + password + `";`
	ui.Refuse(w, r, reason+"; set http.security.protocol="+protocol+" and add a user",
		h.P(g.Text(ui.Sentence(reason))),
		h.P(g.Text("Add a user in one of these ways, restart the broker, and log in as admin "+
			"with the password "), h.Code(g.Text(password)), g.Text(". It was made up for this "+
			"page just now; note it, or put in your own. Kafka clients are not affected.")),
		ui.Section("In a container",
			h.P(g.Text("A published port is never local. Add to docker run:")),
			ui.Command("-e KAFKA_HTTP_SECURITY_PROTOCOL="+protocol+" \\\n"+
				"-e KAFKA_LISTENER_NAME_HTTP_SASL_ENABLED_MECHANISMS=PLAIN \\\n"+
				"-e KAFKA_LISTENER_NAME_HTTP_PLAIN_SASL_JAAS_CONFIG='"+jaas+"'")),
		ui.Section("In the settings file",
			ui.Command("http.security.protocol="+protocol+"\n"+
				"listener.name.http.sasl.enabled.mechanisms=PLAIN\n"+
				"listener.name.http.plain.sasl.jaas.config="+jaas),
			h.P(g.Text("If the broker has SCRAM or PLAIN users, the first line is enough."))),
		ui.Section("What else changes", h.P(g.Text("/metrics then needs the password too; the "+
			"health probes do not. On a network that others can read, use SASL_SSL, which is "+
			"HTTPS. The command oncelog secure sets that up for all ports."))),
	)
}
