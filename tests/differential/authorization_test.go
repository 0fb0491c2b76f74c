package differential

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/tests/brokertest"
)

// The scripts send every advertised version as a user with limited rights, except for the APIs that
// precede a login.
func TestAuthorizationIsCovered(t *testing.T) {
	c, err := dial(brokertest.Start(t).Addr(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.sock.Close()
	c.send(new(kmsg.ApiVersionsRequest))
	resp, _, err := c.receive(responseTimeout)
	if err != nil {
		t.Fatal(err)
	}
	versions := map[string][]string{"Produce": {"0", "1", "2"}} // advertised but not served
	files, _ := filepath.Glob("testdata/authorization_*.txt")
	for _, file := range files {
		s, err := readScript(file)
		if err != nil {
			t.Fatal(err)
		}
		s.steps(func(st *step) {
			if c, err := parseCommand(st.source); err == nil && c.roles != nil {
				versions[c.verb] = append(versions[c.verb], c.versions...)
			}
		})
	}
	for _, api := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		name := kmsg.NameForKey(api.ApiKey)
		if strings.HasPrefix(name, "SASL") || name == "ApiVersions" {
			continue
		}
		for v := api.MinVersion; v <= api.MaxVersion; v++ {
			if !slices.Contains(versions[name], strconv.Itoa(int(v))) {
				t.Errorf("no script shows which rights %s v%d needs", name, v)
			}
		}
	}
}
