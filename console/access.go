package console

import (
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"

	"oncelog/console/internal/profiles"
	"oncelog/console/ui"
)

const anonymous = "User:ANONYMOUS"

// withCaller attaches the caller to each request; see ui.CallerOf. The request is authenticated, so
// any password or certificate that the port asks for is verified.
func (g *authenticator) withCaller(o Options, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isProbe(r) { // not verified
			next.ServeHTTP(w, r)
			return
		}
		c := ui.Caller{Principal: anonymous, Source: sourceOf(r), Local: whyNotLocal(r) == ""}
		if o.Identify != nil && !g.skips(r) {
			user, _, _ := r.BasicAuth()
			if principal := o.Identify(user, r.TLS); principal != "" {
				c.Principal = principal
				c.LoggedIn = true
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
	return whyNotDirect(r)
}

// whyNotDirect returns "" if r is addressed to a loopback name and has passed no HTTP proxy.
func whyNotDirect(r *http.Request) string {
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Forwarded-") || name == "Forwarded" || name == "Via" ||
			name == "X-Real-Ip" {
			return "it was forwarded by a proxy"
		}
	}
	if host := hostName(r.Host); !isLoopbackName(host) {
		return "it is addressed to " + host + " instead of localhost or 127.0.0.1"
	}
	return ""
}

// hostName returns the host of an address, which may lack a port, in its canonical spelling.
func hostName(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

func isLoopbackName(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return ip.IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// ownNames returns the further names that no foreign site controls.
func ownNames(address string) []string {
	machine, _ := os.Hostname()
	return []string{
		"", hostName(address), hostName(machine), "localhost.localdomain", "ip6-localhost",
		"host.docker.internal", "host.containers.internal",
	}
}

// isForeign reports whether r reaches an open loopback port under a name that a foreign site may
// control. A port on the network accepts any name, for scrapers. The pages and /faults have their
// own checks.
func (g *authenticator) isForeign(r *http.Request) bool {
	host := hostName(r.Host)
	open := r.TLS == nil && (g.authenticate == nil || g.pagesOnly)
	guarded := strings.HasPrefix(r.URL.Path, ui.Root) || strings.HasPrefix(r.URL.Path, "/faults")
	return g.loopback && open && !guarded &&
		!isLoopbackName(host) && net.ParseIP(host) == nil && !slices.Contains(g.names, host)
}

// skips reports whether r is served without a login, as an anonymous user.
func (g *authenticator) skips(r *http.Request) bool {
	isPage := strings.HasPrefix(r.URL.Path, ui.Root) || strings.HasPrefix(r.URL.Path, profiles.Root)
	return g.pagesOnly && !(isPage && g.needsPassword(r))
}

// needsPassword reports whether r's client must log in for the pages, although the port is open. A
// remote client is not prompted, because its password would travel without TLS.
func (g *authenticator) needsPassword(r *http.Request) bool {
	return g.pagesOnly && g.authenticate != nil && whyNotLocal(r) == ""
}

func (g *authenticator) mayUsePages(r *http.Request) bool {
	c := ui.CallerOf(r)
	return c.LoggedIn || c.Local && !g.pagesOnly || g.links.admits(r)
}

func (c *Console) pages(w http.ResponseWriter, r *http.Request) {
	switch {
	case c.request == nil && c.site == nil:
		http.Error(w, "this node is only a controller; the console is on the brokers",
			http.StatusNotFound)
	case c.site == nil:
		http.Error(w, "the console is off; see http.console.enable", http.StatusNotFound)
	case c.authenticator.mayUsePages(r):
		c.site.ServeHTTP(w, r)
	case c.authenticator.links.appliesTo(r):
		askForLink(w, r, needsLink)
	default:
		refuse(w, r)
	}
}
