package member

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"oncelog/config"
)

const plaintext = "PLAINTEXT"

// An Endpoint is a listener with the address that it advertises, if any.
type Endpoint struct {
	config.Listener
	Public config.Listener
}

// ProtocolMap is the setting with the protocol of each listener.
const ProtocolMap = "listener.security.protocol.map"

// SetListeners sets the settings that open and advertise the endpoints.
func SetListeners(s map[string]string, all []Endpoint) {
	var bound, protocols, public []string
	for _, e := range all {
		bound = append(bound, e.String())
		protocols = append(protocols, e.Name+":"+e.Protocol)
		if e.Public != (config.Listener{}) {
			public = append(public, e.Name+"://"+e.Public.Address())
		}
	}
	s["listeners"] = strings.Join(bound, ",")
	s[ProtocolMap] = strings.Join(protocols, ",")
	s["advertised.listeners"] = strings.Join(public, ",")
}

// Named returns the listener with a name, or the zero value.
func Named(ls []config.Listener, name string) (l config.Listener) {
	if i := slices.IndexFunc(ls, func(l config.Listener) bool { return l.Name == name }); i >= 0 {
		l = ls[i]
	}
	return l
}

// Advertised returns the advertised listener with a name, or the zero value.
func Advertised(cfg *config.Broker, name string) config.Listener {
	return Named(cfg.AdvertisedListeners(), name)
}

// IsLoopback reports whether only this machine can reach a host.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// IsWildcard reports whether a host stands for all interfaces.
func IsWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// CheckHost returns why a value of --host is neither a name nor an address, or nil.
func CheckHost(host string) error {
	name := regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)
	if ip := net.ParseIP(host); ip.IsUnspecified() || ip == nil && !name.MatchString(host) {
		return fmt.Errorf("--host %q: expected a name or an address, without a port", host)
	}
	return nil
}
