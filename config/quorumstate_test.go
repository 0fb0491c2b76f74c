package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"
)

func loadNode(t *testing.T, settings string) *Broker {
	return load(t, LoadOptions{Set: append([]string{
		"node.id=1", "process.roles=broker,controller", "controller.listener.names=C",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,C:PLAINTEXT",
		"listeners=PLAINTEXT://:9092,C://:9093", "advertised.listeners=PLAINTEXT://a:9092",
		"log.dirs=" + t.TempDir(),
	}, strings.Fields(settings)...)})
}

func TestSeeksCluster(t *testing.T) {
	const (
		bootstrap  = " controller.quorum.bootstrap.servers="
		autoJoin   = " controller.quorum.auto.join.enable=true"
		broker     = "process.roles=broker listeners=PLAINTEXT://:9092"
		controller = "process.roles=controller listeners=C://:9093 advertised.listeners=C://a:9093"
	)
	for _, c := range []struct {
		settings, initial string
		want              bool
	}{
		{"", "", false},
		{"controller.quorum.voters=1@a:9093", "", false},
		{"controller.quorum.voters=1@a:9093,2@b:9093", "", true},
		{bootstrap + "localhost:9093", "", false}, // Kafka's stock file
		{bootstrap + "localhost:9093", Standalone, false},
		{bootstrap + "b:9093", NoInitialControllers, true},
		{bootstrap + "a:9093,b:9093", "", true},
		{bootstrap + "a:9093,b:9093", Standalone, true},
		{bootstrap + "A:9093" + autoJoin, "", false},
		{bootstrap + "b:9093" + autoJoin, "", true},
		{broker, "", false},
		{broker + bootstrap + "b:9093", "", true},
		{broker + " controller.quorum.voters=2@b:9093", "", true},
		{controller, "", true},
	} {
		b := loadNode(t, c.settings).WithQuorumState(QuorumState{Initial: c.initial})
		if got := b.SeeksCluster(); got != c.want {
			t.Errorf("%s, formatted as %q: %t", c.settings, c.initial, got)
		}
	}
}

func TestAdvertisedController(t *testing.T) {
	for settings, want := range map[string]string{
		"": "a:9093 true",
		"listeners=PLAINTEXT://:9092,C://0.0.0.0:9093":        "a:9093 true",
		"listeners=PLAINTEXT://:9092,C://10.0.0.1:1":          "10.0.0.1:1 true",
		"advertised.listeners=PLAINTEXT://a:9092,C://[::1]:2": "[::1]:2 true",
		"controller.quorum.voters=1@v:3,2@b:9093":             "v:3 true",
		"process.roles=broker listeners=PLAINTEXT://:9092":    ":0 false",
	} {
		l, ok := loadNode(t, settings).AdvertisedController()
		if got := fmt.Sprint(l.Address(), " ", ok); got != want {
			t.Errorf("%s: %s, want %s", settings, got, want)
		}
	}
}

// An error tells people to restore the file, so it may come from any editor.
func TestQuorumFileMakesAMember(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]bool{
		"": false, "member=false\n": false, "member=true\n": true, "\ufeffmember = true \r\n": true,
		"\xff\xfem\x00e\x00m\x00b\x00e\x00r\x00=\x00t\x00r\x00u\x00e\x00": true,
	} {
		err := os.WriteFile(filepath.Join(dir, "quorum.properties"), []byte(text), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		b, capped := loadNode(t, "min.insync.replicas=2 metadata.log.dir="+dir).Standalone()
		if b.Clustered() != want || (len(capped) == 0) != want {
			t.Errorf("%q: clustered %t, capped %v", text, b.Clustered(), capped)
		}
		if n := b.WithQuorumState(QuorumState{Member: true}).Int("min.insync.replicas"); n != 2 {
			t.Errorf("%q: a member has min.insync.replicas=%d", text, n)
		}
	}
}

func TestParseInitialControllers(t *testing.T) {
	for list, want := range map[string]string{
		"1@a:1:x, 2@[::1]:2:y": "[{1 a:1 x} {2 [::1]:2 y}]",
		"1@a:1":                "is not id@host:port:directory",
		"a:1:x":                "is not id@host:port:directory",
		"-1@a:1:x":             "is not id@host:port:directory",
		"1@a:99999:x":          "is not id@host:port:directory",
		"1@0.0.0.0:1:x":        "no node can connect to voter 1",
		"1@a:1:x,1@b:1:y":      "node id 1 appears twice",
		"1@a:1:x,2@A:1:y":      "the same address",
	} {
		if got := fmt.Sprint(ParseInitialControllers(list)); !strings.Contains(got, want) {
			t.Errorf("%s: %s", list, got)
		}
	}
}

func FuzzQuorumState(f *testing.F) {
	f.Add("member=true\ninitial.controllers=standalone\n")
	f.Add("1@a:9093:MvDxzVmcRsaTz33bUuRU6A,2@[::1]:9093:x")
	f.Fuzz(func(t *testing.T, text string) {
		ParseQuorumState([]byte(text))
		all, err := ParseInitialControllers(text)
		if err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%q", err)
		} else if err != nil || !utf8.ValidString(text) {
			return
		}
		stored := ParseQuorumState(QuorumState{Member: true, Initial: text}.Encode())
		again, err := ParseInitialControllers(stored.Initial)
		if !stored.Member || err != nil || fmt.Sprint(again) != fmt.Sprint(all) {
			t.Errorf("%v is stored as %+v: %v", all, stored, err)
		}
	})
}

func TestBootstrapServersHaveNoNodeID(t *testing.T) {
	err := loadNode(t, bootstrapKey+"=1@a:9093,2@b:9093").Supported()
	if err == nil || !strings.Contains(err.Error(), "no node id") {
		t.Error(err)
	}
}
