//go:build interop && !race

package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const shopTest = `package shop

import (
	"testing"

	"oncelog/testbroker"
	"oncelog/topology"
)

func TestShop(t *testing.T) {
	t.Log("shop has", topology.New("shop", topology.Options{}) != nil, testbroker.New(t).Addr())
}
`

// Another module follows each set of commands in docs/install.md. Git maps the page's host to a
// directory with a snapshot of this tree.
func TestOtherModulesCanDependOnTheLibraries(t *testing.T) {
	_, section, _ := strings.Cut(read(t, "docs/install.md"), "\n## Use the Go libraries\n")
	section, _, _ = strings.Cut(section, "\n## ")
	ways := blocks(t, "sh", section)
	if len(ways) != 2 {
		t.Fatalf("%d sets of commands, want a clone and a URL", len(ways))
	}
	repository, err := filepath.Abs(root)
	must(t, err)
	host := t.TempDir()
	run := func(dir, script string) string {
		out, err := bash(t, dir, script, "REPOSITORY="+repository, "GOWORK=off",
			"GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_ALLOW_PROTOCOL=file:https", "GIT_CONFIG_COUNT=1",
			"GIT_CONFIG_KEY_0=url.file://"+host+"/.insteadOf",
			"GIT_CONFIG_VALUE_0=https://git.example.com/")
		if err != nil {
			t.Errorf("%s\n%v\n%s", script, err, out)
		}
		return out
	}
	run(host, `git init -q --bare -b main team/oncelog.git
		export GIT_DIR=$PWD/team/oncelog.git GIT_WORK_TREE=$REPOSITORY
		git -C "$REPOSITORY" add -A
		git -c user.name=test -c user.email=test@example.com commit -q -m snapshot`)
	// Go keeps what it has downloaded, which would add a snapshot to its cache with every run.
	defer run(host, `cd "$(go env GOMODCACHE)"
		[ ! -d git.example.com/team ] || chmod -R u+w git.example.com/team
		rm -rf {.,cache/download}/git.example.com/team/oncelog.git*
		for info in $(grep -ls git.example.com/team/oncelog cache/vcs/*.info); do
			rm -rf "${info%.info}"{,.info,.lock}
		done`)

	for _, commands := range ways {
		shop := filepath.Join(t.TempDir(), "shop")
		must(t, os.Mkdir(shop, 0o755))
		must(t, os.WriteFile(filepath.Join(shop, "shop_test.go"), []byte(shopTest), 0o644))
		out := run(shop, "go mod init shop\n"+commands+"go test -vet=off -v .")
		if !strings.Contains(out, "shop has true 127.0.0.1:") {
			t.Errorf("the module's test has not run:\n%s", out)
		}
	}
}
