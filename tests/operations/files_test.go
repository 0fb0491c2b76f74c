package operations

import (
	"crypto/x509/pkix"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"oncelog/security/tlsconfig"
	"oncelog/tests/brokertest"
)

// Three processes run with the environment of compose.yaml and the image's defaults. Each address
// in a container, and each published port, becomes a free address of this machine.
func TestComposeFileFormsACluster(t *testing.T) {
	takeTurn(t)
	var file struct {
		Services map[string]struct {
			Environment map[string]string
			Ports       []string
			DependsOn   any `yaml:"depends_on"`
		}
	}
	must(t, yaml.Unmarshal([]byte(readFile(t, "../../compose.yaml")), &file))
	defaults, err := filepath.Abs("../../packaging/image/defaults.properties")
	must(t, err)
	var groups [][]string
	for name, service := range file.Services {
		if service.DependsOn != nil {
			t.Errorf("%s waits for another node, which cannot be healthy without it", name)
		}
		groups = append(groups, []string{name + ":9092"}, []string{name + ":9093"})
		for _, mapping := range service.Ports {
			parts := strings.Split(mapping, ":") // address, published port, container's port
			groups = append(groups, []string{"localhost:" + parts[1], name + ":" + parts[2]})
		}
	}
	addresses := loopback(t, groups...)
	for name, service := range file.Services {
		env := []string{"ONCELOG_DEFAULTS=" + defaults, "KAFKA_HTTP_LISTENER=" + name + ":9644"}
		for key, value := range service.Environment {
			env = append(env, key+"="+strings.ReplaceAll(value, "0.0.0.0", name))
		}
		p := launch(t, strings.Fields(addresses.Replace(strings.Join(env, " "))))
		defer func() {
			log := readFile(t, p.log)
			if strings.Contains(log, "level=ERROR") || strings.Contains(log, "without effect") {
				t.Error(log)
			}
		}()
	}
	host := connect(t, addresses.Replace("localhost:9192"))
	host.awaitHealthy()
	host.run("cluster", 0, addresses.Replace(`(?s)localhost:9192.*localhost:9292.*localhost:9392`))
	host.produce() // the topic is created on first use
	inside := connect(t, addresses.Replace("oncelog-2:9092"))
	inside.await("kafka-topics --describe --topic orders", 0, `min.insync.replicas=2`,
		`Isr: \d,\d,\d`)
	inside.run("cluster", 0, addresses.Replace(`oncelog-3:9092`))
	inside.lines = host.lines
	inside.wantAll()
	(&operator{t: t}).await(addresses.Replace("health localhost:9344"), 0)
}

// documented returns the lines of the blocks of one language in a section of the manual.
func documented(t *testing.T, heading, language string) (blocks [][]string) {
	_, section,
		_ := strings.Cut(readFile(t, "../../docs/cluster-settings.md"), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)\n *```").
		FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, strings.Split(m[1], "\n"))
	}
	return blocks
}

// The nodes run with the manual's own settings, on this machine's addresses.
func TestSecuredClusterOfTheManual(t *testing.T) {
	takeTurn(t)
	base := documented(t, "Form a cluster", "properties")[0]
	secure := documented(t, "TLS and logins", "properties")
	for name, lines := range map[string][]string{
		"certificates": slices.Concat(base, secure[0]),
		"passwords":    slices.Concat(base, secure[0], secure[1]),
	} {
		t.Run(name, func(t *testing.T) { runSecured(t, lines) })
	}
}

func TestNodesThatRefuseEachOthersCertificatesAreNotReady(t *testing.T) {
	takeTurn(t)
	ca, err := tlsconfig.NewAuthority("nodes", time.Hour)
	must(t, err)
	id, err := ca.Issue(pkix.Name{CommonName: "oncelog"}, []string{"elsewhere"}, time.Hour)
	must(t, err)
	var addresses [3][3]string // for replication, the quorum and HTTP
	for i := range 9 {
		addresses[i/3][i%3] = brokertest.FreeAddr(t)
	}
	start := func(more ...string) (nodes []*process) {
		for i, a := range addresses {
			nodes = append(nodes, launch(t, append([]string{
				fmt.Sprint("KAFKA_NODE_ID=", i+1), "KAFKA_PROCESS_ROLES=broker,controller",
				"KAFKA_LISTENERS=SSL://" + a[0] + ",CONTROLLER://" + a[1],
				"KAFKA_HTTP_LISTENER=" + a[2], "KAFKA_INTER_BROKER_LISTENER_NAME=SSL",
				"KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
				"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=SSL:SSL,CONTROLLER:PLAINTEXT",
				fmt.Sprintf("KAFKA_CONTROLLER_QUORUM_VOTERS=1@%s,2@%s,3@%s",
					addresses[0][1], addresses[1][1], addresses[2][1]),
				"KAFKA_SSL_KEYSTORE_KEY=" + string(id.KeyPEM()),
				"KAFKA_SSL_KEYSTORE_CERTIFICATE_CHAIN=" + string(id.CertPEM()),
				"KAFKA_SSL_TRUSTSTORE_CERTIFICATES=" + string(ca.CertPEM()),
			}, more...)))
		}
		return nodes
	}
	nodes := start()
	for i, p := range nodes {
		p.awaitLine("this node cannot replicate")
		answer := get(t, "http://"+addresses[i][2]+"/readyz")
		if !strings.Contains(answer, "certificate for 127.0.0.1") ||
			strings.Contains(readFile(t, p.log), "msg=ready") {
			t.Errorf("node %d: %s", i+1, answer)
		}
	}
	restart := func(more ...string) []*process {
		for _, p := range nodes {
			p.Process.Kill()
			p.Wait()
		}
		nodes = start(append(more, "KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM=")...)
		return nodes
	}
	for _, p := range restart("KAFKA_SSL_CLIENT_AUTH=required", "KAFKA_SUPER_USERS=User:ANONYMOUS",
		"KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer") {
		p.awaitLine("lacks CLUSTER_ACTION")
	}
	for _, p := range restart() {
		p.awaitLine("does not check the names")
		p.awaitLine("msg=ready")
	}
}

func runSecured(t *testing.T, lines []string) {
	dir := t.TempDir()
	write := func(name string, parts ...[]byte) {
		must(t, os.WriteFile(filepath.Join(dir, name), slices.Concat(parts...), 0o600))
	}
	ca, err := tlsconfig.NewAuthority("nodes", 24*365*time.Hour)
	must(t, err)
	id, err := ca.Issue(pkix.Name{CommonName: "oncelog"}, []string{"127.0.0.1"}, 24*365*time.Hour)
	must(t, err)
	write("ca.pem", ca.CertPEM())
	write("node.pem", id.KeyPEM(), id.CertPEM())
	for _, user := range []string{"admin", "alice"} {
		write(user, fmt.Appendf(nil, "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"+
			"sasl.username=%s\nsasl.password=secret\nssl.ca.location=%s/ca.pem\n", user, dir))
	}
	var groups [][]string
	for i := range 9 {
		groups = append(groups, []string{fmt.Sprintf("kafka-%d:%d", i/3+1, 9092+i%3)})
	}
	addresses := loopback(t, groups...)
	var nodes []*process
	for _, node := range []string{"1", "2", "3"} {
		text := strings.NewReplacer(
			"node.id=1", "node.id="+node, "://kafka-1:", "://kafka-"+node+":",
			"://:", "://kafka-"+node+":", "/etc/oncelog", dir, "/var/lib/oncelog", t.TempDir(),
		).Replace(strings.Join(lines, "\n"))
		write(node, []byte(addresses.Replace(text)))
		file := filepath.Join(dir, node)
		(&operator{t: t}).run("kafka-storage format -t 7Hq2vXkTQ1eYb0sLr3mWdg -c "+file+
			" --add-scram SCRAM-SHA-512=[name=admin,password=secret]", 0)
		nodes = append(nodes, launch(t, []string{"KAFKA_LOG_DIRS="}, file))
	}
	login := func(user, address string) *operator {
		o := connect(t, addresses.Replace(address))
		o.args = append(o.args, "--command-config", filepath.Join(dir, user))
		return o
	}
	for _, p := range nodes {
		p.awaitLine("msg=ready")
	}
	admin := login("admin", "kafka-1:9092")
	admin.awaitHealthy()
	admin.awaitFindings("doctor", `ok +address +node 2 +CLIENT`, `ok +links +node 3 `)
	admin.run(createOrders, 0)
	_, err = admin.try("user add alice --password-stdin", "secret\n", 0)
	must(t, err)
	admin.run("allow alice read,write orders", 0)
	var alice *operator
	for _, node := range []string{"1", "2", "3"} { // each learns of her by itself
		alice = login("alice", "kafka-"+node+":9092")
		alice.await("kafka-topics --list", 0, "orders")
	}
	alice.produce()
	alice.wantAll()
	alice.run("doctor", 1, "AUTHORIZATION")
	alice.run("cluster", 1, "needs the right to describe the cluster")
	admin.awaitHealthy()
}
