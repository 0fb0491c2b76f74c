package shared

import (
	"strings"
	"testing"

	"oncelog/config"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
)

func TestClusterHasNoSettingThatOpensANode(t *testing.T) {
	for _, key := range strings.Fields(`super.users allow.everyone.if.no.acl.found listeners
		log.dirs authorizer.class.name http.listener test.faults.enable mirror.source.config
		join.secret remote.log.storage.key.file sasl.oauthbearer.allow.unsecured ssl.client.auth
		node.id listener.name.a.ssl.client.auth delegation.token.secret.key config.providers
		bogus`) {
		if CheckKey(key) == nil {
			t.Errorf("%s is accepted", key)
		}
	}
}

func TestOnlyTheCommandLineAndAnEmptyURLPrevail(t *testing.T) {
	values := map[string]string{BucketURL: "file:/b", Tiering: "true", "slow.request.ms": "1"}
	for _, c := range []struct{ env, set, url, slow string }{
		{"KAFKA_SLOW_REQUEST_MS=2", "node.id=1", "file:/b", "1"},
		{"KAFKA_REMOTE_LOG_STORAGE_URL=file:/own", "slow.request.ms=3", "file:/b", "3"},
		{"", BucketURL + "=", "", "1"},
	} {
		cfg, _, err := config.Load(config.LoadOptions{
			Env: []string{c.env}, Set: []string{c.set},
			Shared: func(own *config.Broker) (map[string]string, string, error) {
				return For(own, values), Origin, nil
			},
		})
		if err != nil || cfg.Supported() != nil {
			t.Fatal(c, err)
		}
		if cfg.String(BucketURL) != c.url || cfg.String("slow.request.ms") != c.slow {
			t.Errorf("%v: got %v", c, cfg.Static())
		}
	}
}

func TestFilesSurviveACrashAndQuoteNoSecret(t *testing.T) {
	disk := vfs.NewMem()
	want := Secrets{Login: objstore.Login{ID: "id", Secret: "hush"}, Keys: "key"}
	if err := WriteSecrets(disk, "/d", want); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadSecrets(disk.CrashClone(nil), "/d"); got != want {
		t.Errorf("got %v: %v", got, err)
	}
	if err := vfs.WriteFileAtomic(disk, "/d/"+secretsFile, []byte(`{"login":"hush"}`)); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadSecrets(disk, "/d"); err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("got %v", err)
	}
}
