package login

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
	"oncelog/network"
)

// Check loads the stores and mechanisms of cfg as a broker would, without serving anything.
func Check(cfg *config.Broker, log *slog.Logger) error {
	var listeners []*network.Listener
	for _, l := range slices.Concat(cfg.Listeners(), cfg.ControllerListeners()) {
		listeners = append(listeners, &network.Listener{Name: l.Name, Protocol: l.Protocol})
	}
	ls, err := Secure(listeners, Options{
		Config: cfg, Logger: log, Registerer: prometheus.NewRegistry(),
	})
	if err == nil {
		ls.Close()
	}
	return err
}

// CheckUpdate reports whether the listeners can honor next, in which a client has set or removed
// keys. An unusable store does not block changes to other settings.
func (ls *Listeners) CheckUpdate(next *config.Broker, keys []string) error {
	for _, name := range slices.Sorted(maps.Keys(ls.tls)) {
		prefix := "listener.name." + strings.ToLower(name) + "."
		if !slices.ContainsFunc(keys, func(key string) bool {
			return strings.HasPrefix(strings.TrimPrefix(key, prefix), "ssl.")
		}) {
			continue
		}
		if err := ls.tls[name].Check(next.ForListener(name)); err != nil {
			//lint:ignore ST1005 The message begins like Kafka's.
			return fmt.Errorf("Validation of dynamic config update of SSLFactory failed: %w", err)
		}
	}
	for _, l := range slices.Concat(next.Listeners(), next.ControllerListeners()) {
		if err := ls.checkSASLUnchanged(next, l); err != nil {
			return err
		}
	}
	return next.CheckPlugins()
}

// checkSASLUnchanged rejects dynamic SASL settings. They would seem to remove a user, but have no
// effect.
func (ls *Listeners) checkSASLUnchanged(next *config.Broker, l config.Listener) error {
	if !l.UsesSASL() {
		return nil
	}
	const mechanisms = "sasl.enabled.mechanisms"
	for _, m := range static(next).ForListener(l.Name).List(mechanisms) {
		before := ls.opts.Config.ForMechanism(l.Name, m)
		after := next.ForMechanism(l.Name, m)
		for _, key := range []string{mechanisms, "sasl.jaas.config"} {
			if after.Source(key) < config.StaticBroker && after.String(key) != before.String(key) {
				return after.Invalid(key, "it is read only at startup: change the static setting")
			}
		}
	}
	return nil
}
