package operations

import (
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/security/tlsconfig"
	"oncelog/tests/brokertest"
)

type alert struct {
	Alert, Expr string
	Annotations map[string]string
}

func readAlerts(t *testing.T) (all []alert) {
	var file struct{ Groups []struct{ Rules []alert } }
	must(t, yaml.Unmarshal([]byte(readFile(t, "../../packaging/alerts.yaml")), &file))
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

func TestEveryAlertHasAParagraphAndATest(t *testing.T) {
	alerts := readAlerts(t)
	manual := readFile(t, "../../docs/alerts.md")
	tests := readFile(t, "../../packaging/alerts_test.yaml")
	for _, a := range alerts {
		if !regexp.MustCompile("\n## "+a.Alert+"\n\n[^#\n]").MatchString(manual) ||
			!strings.HasSuffix(a.Annotations["runbook_url"], "#"+strings.ToLower(a.Alert)) {
			t.Errorf("%s does not link to its paragraph", a.Alert)
		}
		if a.Annotations["description"] == "" || !strings.Contains(tests, `"`+a.Alert+`"`) {
			t.Errorf("%s lacks a description or a test", a.Alert)
		}
	}
	if n := strings.Count(manual, "\n## Oncelog"); n != len(alerts) {
		t.Errorf("%d paragraphs for %d alerts", n, len(alerts))
	}
}

// scrapeOptional returns the metrics of a node with the settings that some metrics need.
func scrapeOptional(t *testing.T) string {
	ca, err := tlsconfig.NewAuthority("ca", time.Hour)
	must(t, err)
	id, err := ca.Issue(pkix.Name{CommonName: "oncelog"}, []string{"127.0.0.1"}, time.Hour)
	must(t, err)
	pem := filepath.Join(t.TempDir(), "node.pem")
	address := brokertest.FreeAddr(t)
	must(t, os.WriteFile(pem, slices.Concat(id.KeyPEM(), id.CertPEM()), 0o600))
	var args []string
	for _, setting := range []string{
		"listeners=SASL_SSL://127.0.0.1:0", "inter.broker.listener.name=SASL_SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + pem, "sasl.enabled.mechanisms=PLAIN",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.sasl_ssl.plain.sasl.jaas.config=" +
			`org.apache.kafka.common.security.plain.PlainLoginModule required user_a="b";`,
		"http.listener=" + address, "http.security.protocol=SASL_PLAINTEXT", "log.disk.budget=1GB",
	} {
		args = append(args, "--set", setting)
	}
	launch(t, nil, args...).awaitLine("msg=ready")
	return get(t, "http://a:b@"+address+"/metrics")
}

func TestAlertsAndDashboardUseExportedMetrics(t *testing.T) {
	takeTurn(t)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	must(t, json.Unmarshal([]byte(readFile(t, "../../packaging/dashboard.json")), &dashboard))
	var queries []string
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			queries = append(queries, target.Expr)
		}
	}
	if len(queries) == 0 {
		t.Error("the dashboard has no query")
	}
	for _, a := range readAlerts(t) {
		queries = append(queries, a.Expr)
	}
	used := regexp.MustCompile(`\b(oncelog|process|kafka|go)_\w+`).
		FindAllString(strings.Join(queries, " "), -1)

	c, o := startCluster(t, "transaction.two.phase.commit.enable=true")
	owner, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.TransactionalID("owner"),
		kgo.TransactionTimeout(protocol.NoTransactionTimeout*time.Millisecond))
	must(t, err)
	defer owner.Close()
	must(t, owner.BeginTransaction())
	must(t, owner.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	o.run("kafka-consumer-groups --reset-offsets --topic orders --to-earliest --execute "+
		"--group g", 0)
	o.run("kafka-console-consumer --topic orders --partition 0 --offset 999999 "+
		"--consumer-property auto.offset.reset=none", 1) // for the metric of errors
	o.run("kafka-console-consumer --topic orders --from-beginning --max-messages 1", 0)
	optional := scrapeOptional(t)
	var metrics string
	testenv.Eventually(t, timeout, func() error {
		metrics = optional
		for _, n := range c.Nodes {
			metrics += get(t, n.URL()+"/metrics")
		}
		missing := slices.DeleteFunc(slices.Clone(used), func(name string) bool {
			return strings.Contains(metrics, "\n"+name+" ") ||
				strings.Contains(metrics, "\n"+name+"{") ||
				strings.HasPrefix(name, "oncelog_outbox_") // see tests/postgres
		})
		if len(missing) > 0 {
			return fmt.Errorf("no node exports %v", missing)
		}
		return nil
	})
	checkMetricsPage(t, metrics)
}

// checkMetricsPage checks that docs/metrics.md, which is generated from the source, has each
// exported metric with its type and labels.
func checkMetricsPage(t *testing.T, metrics string) {
	page := readFile(t, "../../docs/metrics.md")
	family := regexp.MustCompile(`# TYPE ((?:oncelog|kafka)_\w+) (\w+)\n(.*)`)
	label := regexp.MustCompile(`[{,](\w+)="`)
	for _, m := range family.FindAllStringSubmatch(metrics, -1) {
		_, row, listed := strings.Cut(page, "| `"+m[1]+"` | "+m[2]+" |")
		labels, _, _ := strings.Cut(row, "|")
		for _, l := range label.FindAllStringSubmatch(m[3], -1) {
			listed = listed && (l[1] == "le" || strings.Contains(labels, "`"+l[1]+"`"))
		}
		if !listed {
			t.Errorf("docs/metrics.md lacks the %s %s", m[2], m[3])
		}
	}
}
