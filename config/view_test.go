package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestViewsPreferTheLongestPrefix(t *testing.T) {
	const (
		reauth = "connections.max.reauth.ms"
		store  = "ssl.keystore.location"
	)
	b := load(t, LoadOptions{Set: []string{
		"listeners=SSL://:1,SASL_SSL://:2", "ssl.client.auth=required", reauth + "=1",
		"listener.name.sasl_ssl." + reauth + "=2", "listener.name.sasl_ssl.plain." + reauth + "=3",
		"listener.name.ssl." + store + "=static", "listener.name.ssl.max.connections=5",
	}}).WithDynamic(nil, map[string]string{
		"listener.name.ssl." + store: "dynamic", "max.connections": "9",
		"listener.name.ssl." + reauth: "4",
	})
	for want, v := range map[string]*Broker{
		"1 required 9 ":        b,
		"1 required 5 dynamic": b.ForListener("SSL"),
		"2 none 9 ":            b.ForMechanism("SASL_SSL", "SCRAM-SHA-256"),
		"3 none 9 ":            b.ForMechanism("SASL_SSL", "PLAIN"),
	} {
		got := fmt.Sprintf("%d %s %d %s", v.Int(reauth), v.String("ssl.client.auth"),
			v.Int("max.connections"), v.String(store))
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestSecretsAreHiddenUnderEveryPrefix(t *testing.T) {
	values := map[string]string{}
	set := []string{"super.users=User:a"}
	for _, d := range brokerKeys().defs {
		for _, prefix := range []string{"", "listener.name.a.", "listener.name.a.plain.", "typo."} {
			if d.Type == Password {
				values[prefix+d.Name] = "s3cr3t"
				set = append(set, prefix+d.Name+"=s3cr3t")
			}
		}
	}
	b, report, err := Load(LoadOptions{Set: set})
	if err != nil {
		t.Fatal(err)
	}
	shown := fmt.Sprint(report, b.Explain(), b.ForListener("a").Invalid("ssl.key.password", ""))
	b = b.WithDynamic(values, values)
	for key := range values {
		shown += fmt.Sprint(b.Describe(key))
	}
	if strings.Contains(shown, "s3cr3t") {
		t.Error(shown)
	}
	if e, _ := b.Describe("super.users"); !e.Null || !slices.Contains(b.Extra(), "super.users") {
		t.Errorf("%+v: want an entry without a value, as in Kafka", e)
	}
}

func TestStoredSecuritySettingsDoNotUndoAnOverride(t *testing.T) {
	const own = "listener.name.a."
	b, _ := load(t, LoadOptions{Override: func(*Broker) (map[string]string, string, error) {
		return map[string]string{own + "ssl.keystore.location": "lock"}, "lock", nil
	}}).Standalone()
	for _, key := range []string{
		own + "ssl.keystore.location", own + "ssl.truststore.certificates", "ssl.cipher.suites",
		own + "plain.sasl.jaas.config", "principal.builder.class", own + "max.connections",
	} {
		stored := map[string]string{key: "7"}
		got := b.WithDynamic(stored, stored).ForMechanism("A", "PLAIN").String(baseKey(key))
		if (got == "7") != (key == own+"max.connections") {
			t.Errorf("%s=%s", key, got)
		}
	}
}
