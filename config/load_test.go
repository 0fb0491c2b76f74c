package config

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func load(t *testing.T, o LoadOptions) *Broker {
	t.Helper()
	b, _, err := Load(o)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestOutOfTheBox(t *testing.T) {
	b, report, err := Load(LoadOptions{})
	if err != nil || len(report.Unknown)+len(report.WithoutEffect)+len(report.Warnings) > 0 {
		t.Fatalf("%+v, %v", report, err)
	}
	want := []Listener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9092, Protocol: "PLAINTEXT"}}
	if !slices.Equal(b.Listeners(), want) || len(b.AdvertisedListeners()) > 0 || b.NodeID() != 1 ||
		!slices.Equal(b.LogDirs(), []string{"./data"}) ||
		b.String("http.listener") != "127.0.0.1:9644" || b.InterBrokerListener() != "PLAINTEXT" ||
		b.Int("num.partitions") != 1 {
		t.Errorf("%+v", b.Listeners())
	}
	if err := b.Supported(); err != nil {
		t.Error(err)
	}
}

func TestLaterSourcesOverrideEarlierOnes(t *testing.T) {
	path := writeFile(t,
		"num.partitions=2\nlog.retention.bytes=2\nmessage.max.bytes=2\nlog.dirs=/x\n")
	b := load(t, LoadOptions{
		File: path,
		Env: []string{
			"KAFKA_NUM_PARTITIONS=3", "KAFKA_MESSAGE_MAX_BYTES=3", "PATH=/bin",
			"KAFKA_HEAP_OPTS=-Xmx1g", "KAFKA_OPTS=x", "KAFKA_LOG4J_OPTS=x",
			"KAFKA_JVM_PERFORMANCE_OPTS=x", "KAFKA_VERSION=4",
		},
		Set: []string{"message.max.bytes=4", "http.listener="},
	})
	for key, want := range map[string]int64{
		"log.retention.bytes": 2, "num.partitions": 3, "message.max.bytes": 4,
		"fetch.max.bytes": 57671680,
	} {
		if got := b.Int(key); got != want {
			t.Errorf("%s is %d, want %d", key, got, want)
		}
		if b.IsSet(key) != (key != "fetch.max.bytes") {
			t.Errorf("IsSet(%s)", key)
		}
	}
	if b.String("http.listener") != "" || !b.IsSet("http.listener") ||
		b.Listeners()[0].Port != 9092 || b.Listeners()[0].Host != "" {
		t.Error(b.Listeners())
	}
	// The startup defaults can be overridden like a file.
	b = load(t, LoadOptions{
		Env: []string{"KAFKA_LISTENERS=PLAINTEXT://:0"}, Set: []string{"node.id=7"},
	})
	if b.NodeID() != 7 || b.Listeners()[0].Port != 0 || b.LogDirs()[0] != "./data" {
		t.Error(b.NodeID(), b.Listeners())
	}
}

func TestVariableNames(t *testing.T) {
	for _, c := range [][2]string{
		{"KAFKA_A_B", "a.b"},
		{"KAFKA_A__B", "a_b"},
		{"KAFKA_A___B_C", "a-b.c"},
		{"KAFKA_CFG_A_B", "a.b"},
		{"KAFKA_LISTENER_NAME_EXTERNAL_SCRAM___SHA___256_SASL_JAAS_CONFIG",
			"listener.name.external.scram-sha-256.sasl.jaas.config"},
		{"KAFKA_CFG_LISTENER_NAME_SASL_SSL_MAX_CONNECTIONS",
			"listener.name.sasl_ssl.max.connections"},
		{"KAFKA_", ""},
		{"OTHER", ""},
	} {
		name := c[0]
		want := c[1]
		if got := new(loader).settingOf(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestReportListsIneffectiveKeys(t *testing.T) {
	_, report, err := Load(LoadOptions{
		Set: []string{
			"num.io.threads=9", "zookeeper.connect=x", "b.c=1", "num.partitions=5",
			"listener.name.plaintext.ssl.keystore.location=/x", "log.index.size.max.bytes=4",
		},
	})
	want := []string{
		"listener.name.plaintext.ssl.keystore.location", "num.io.threads", "zookeeper.connect",
	}
	if err != nil || !slices.Equal(report.WithoutEffect, want) ||
		!slices.Equal(report.Unknown, []string{"b.c"}) || len(report.Warnings) != 1 {
		t.Errorf("%+v, %v", report, err)
	}
}

// Kafka's single-node server.properties loads unchanged.
func TestKafkaServerPropertiesLoad(t *testing.T) {
	b, report, err := Load(LoadOptions{File: "testdata/server.properties"})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Supported(); err != nil {
		t.Error(err)
	}
	want := []string{
		"num.io.threads", "num.network.threads",
		"socket.receive.buffer.bytes", "socket.send.buffer.bytes",
	}
	if len(report.Unknown) > 0 || !slices.Equal(report.WithoutEffect, want) {
		t.Errorf("%+v", report)
	}
	if len(b.Listeners()) != 1 || b.Listeners()[0].Port != 9092 ||
		len(b.ControllerListeners()) != 1 || b.ControllerListeners()[0].Protocol != "PLAINTEXT" ||
		len(b.AdvertisedListeners()) != 1 || b.AdvertisedListeners()[0].Host != "localhost" ||
		b.RetentionMs() != 168*hour {
		t.Errorf("%+v", b.listeners)
	}
}

func TestStartupErrorMessages(t *testing.T) {
	for _, c := range []struct {
		set  []string
		want string
	}{
		{[]string{"num.partitions=abc"},
			"num.partitions=abc: Not a number of type INT; allowed is an integer of at least 1"},
		{[]string{"num.partitions=0"},
			"num.partitions=0: Value must be at least 1; allowed is an integer of at least 1"},
		{[]string{"auto.create.topics.enable=yes"},
			"auto.create.topics.enable=yes: Expected value to be either true or false; " +
				"allowed is true or false"},
		{[]string{"compression.type=foo"},
			"compression.type=foo: String must be one of: uncompressed, zstd, lz4, snappy, " +
				"gzip, producer; " +
				"allowed is one of uncompressed, zstd, lz4, snappy, gzip, producer"},
		{[]string{"log.cleanup.policy=x"},
			"log.cleanup.policy=x: String must be one of: compact, delete; " +
				"allowed is a comma-separated list of compact, delete"},
		{[]string{"process.roles="},
			"process.roles=: Configuration 'process.roles' must not be empty. Valid values " +
				"include: [broker, controller]; " +
				"allowed is a comma-separated list of broker, controller that is not empty"},
		{[]string{"compression.gzip.level=0"},
			"compression.gzip.level=0: Value must be between 1 and 9 or equal to -1; " +
				"allowed is an integer from 1 to 9, or -1"},
		{[]string{"http.listener=9644"},
			"http.listener=9644: Expected host:port; allowed is host:port, or nothing"},
		{[]string{"controller.quorum.voters=localhost:1"},
			"controller.quorum.voters=localhost:1: Invalid configuration value for " +
				"controller.quorum.voters. Each entry should be in the form " +
				"`{id}@{host}:{port}`.; " +
				"allowed is a comma-separated list of id@host:port"},
		{[]string{"novalue"}, "--set=novalue: not a setting; allowed is key=value"},
		{[]string{"node.id=1", "broker.id=2"},
			"broker.id=2: differs from node.id, which is 1; allowed is the same value or none"},
		{[]string{"group.min.session.timeout.ms=5000000"},
			"group.min.session.timeout.ms=5000000: greater than " +
				"group.max.session.timeout.ms, which is 1800000"},
		{[]string{"listeners=PLAINTEXT"},
			"listeners=PLAINTEXT: not a listener; allowed is NAME://host:port"},
		{[]string{"listeners=PLAINTEXT://:99999"},
			"listeners=PLAINTEXT://:99999: port is out of range; allowed is 0 to 65535"},
		{[]string{"listeners=PLAINTEXT://:1,plaintext://:2"},
			"listeners=PLAINTEXT://:1,plaintext://:2: listener PLAINTEXT appears twice; " +
				"allowed is one entry per name"},
		{[]string{"listeners=PLAINTEXT://:1,SSL://h:1"},
			"listeners=PLAINTEXT://:1,SSL://h:1: PLAINTEXT and SSL have the same port; " +
				"allowed is one port per listener"},
		{[]string{"listeners=INSIDE://:1"},
			"listeners=INSIDE://:1: no security protocol is defined for listener INSIDE; " +
				"allowed is a name in listener.security.protocol.map"},
		{[]string{"controller.listener.names=PLAINTEXT"},
			"listeners=PLAINTEXT://127.0.0.1:9092: no listener for clients; " +
				"allowed is at least one that is not in controller.listener.names"},
		{[]string{"inter.broker.listener.name=X"},
			"inter.broker.listener.name=X: no such listener; allowed is PLAINTEXT"},
		{[]string{"listeners=PLAINTEXT://:1", "advertised.listeners=X://h:1"},
			"advertised.listeners=X://h:1: no listener is named X; " +
				"allowed is a name in listeners: PLAINTEXT"},
		{[]string{"advertised.listeners=PLAINTEXT://0.0.0.0:1"},
			"advertised.listeners=PLAINTEXT://0.0.0.0:1: clients cannot connect to 0.0.0.0; " +
				"allowed is a routable address"},
		{[]string{"listener.security.protocol.map=A:B"},
			"listener.security.protocol.map=A:B: not a security protocol mapping; " +
				"allowed is NAME:PROTOCOL with one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL"},
	} {
		_, _, err := Load(LoadOptions{Set: c.set})
		var line *Error
		if !errors.As(err, &line) || line.Error() != c.want {
			t.Errorf("%v: %v\nwant %s", c.set, err, c.want)
		}
	}
}

func TestMissingFileIsAnError(t *testing.T) {
	if _, _, err := Load(LoadOptions{File: "testdata/none"}); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}

func TestStartupErrorsRedactSecrets(t *testing.T) {
	d := brokerKeys().find("ssl.key.password")
	s := d.startupError("ssl.key.password", "secret", errors.New("no")).Error()
	if strings.Contains(s, "secret") {
		t.Error(s)
	}
}

func TestUnsupportedFeaturesAreRejected(t *testing.T) {
	for _, c := range []struct {
		set  []string
		want string // substring of the error; "" for success
	}{
		{nil, ""},
		{[]string{"listeners=SSL://:1"}, ""},
		{[]string{"listeners=PLAINTEXT://:2,IN://:1",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,IN:SASL_PLAINTEXT"},
			""},
		{[]string{"listeners=PLAINTEXT://:2,IN://:1",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,IN:PLAINTEXT"},
			""},
		{[]string{"security.inter.broker.protocol=SSL"}, "security.inter.broker.protocol=SSL"},
		{[]string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"},
			""},
		{[]string{"authorizer.class.name=com.example.Authorizer"}, "cannot be loaded"},
		{[]string{"authorizer.class.name="}, ""},
		{[]string{"remote.log.storage.system.enable=true"}, "tiered storage"},
		{[]string{"log.dirs=/a,/b"}, ""},
		{[]string{"log.dirs=/a,/b", "cordoned.log.dirs=/b/"}, ""},
		{[]string{"log.dirs=/a,/b", "cordoned.log.dirs=/c"}, "not a log directory"},
		{[]string{"log.dirs=/a,/a"}, ""},
		{[]string{"process.roles=broker"}, "clusters"},
		{[]string{"process.roles=broker,controller"}, ""},
		{[]string{"controller.quorum.voters=1@h:1,2@h:2", "node.id=1"}, "controller listener"},
		{[]string{"controller.quorum.voters=7@h:1,7@h:2"}, "twice"},
		{[]string{"controller.quorum.voters=7@h:1,8@H:1"}, "7 and 8 have the same address"},
		{[]string{"controller.quorum.voters=7@h:1,8@0.0.0.0:1"}, "connect to voter 8 at 0.0.0.0:1"},
		{[]string{"controller.quorum.voters=7@h:1,8@:1"}, "connect to voter 8"},
		{[]string{"controller.quorum.voters=7@h:0,8@h:1"}, "connect to voter 7"},
		{[]string{"controller.quorum.voters=7@h:1,8@h:2", "process.roles=broker"}, ""},
		{[]string{
			"controller.quorum.voters=1@h:1,2@h:2", "node.id=1", "controller.listener.names=C",
			"listeners=PLAINTEXT://:2,C://:1",
		}, ""},
		{[]string{"controller.quorum.voters=1@localhost:9093"}, ""},
		{[]string{"controller.quorum.bootstrap.servers=a:1,b:1"}, ""},
		{[]string{"controller.quorum.bootstrap.servers=localhost:9093"}, ""},
	} {
		err := load(t, LoadOptions{Set: c.set}).Supported()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v", c.set, err)
		}
	}
}

func TestNodeIDAndBrokerIDAreSynonyms(t *testing.T) {
	for _, c := range []struct {
		text string
		want int32
	}{
		{"", 1}, {"node.id=3", 3}, {"broker.id=4", 4}, {"broker.id=5\nnode.id=5", 5},
		{"broker.id=-1\nlog.dirs=x", 1},
	} {
		b := load(t, LoadOptions{File: writeFile(t, c.text)})
		if b.NodeID() != c.want {
			t.Errorf("%q: %d", c.text, b.NodeID())
		}
		if e, _ := b.Describe("broker.id"); c.want > 1 && e.Value != formatInt(int64(c.want)) {
			t.Errorf("%q: broker.id is %s", c.text, e.Value)
		}
	}
}

func TestControllersMayBeAdvertised(t *testing.T) {
	b := load(t, LoadOptions{Set: []string{
		"listeners=PLAINTEXT://:9092,CONTROLLER://:9093,OUT://[::1]:9094",
		"controller.listener.names=CONTROLLER",
		"inter.broker.listener.name=out",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUT:PLAINTEXT",
		"advertised.listeners=CONTROLLER://c:1,OUT://o.example:2",
		"listener.name.out.max.connections=5",
	}})
	if len(b.Listeners()) != 2 || b.Listeners()[1].Host != "::1" ||
		len(b.ControllerListeners()) != 1 || b.InterBrokerListener() != "OUT" ||
		!slices.Equal(b.AdvertisedListeners(), []Listener{{"OUT", "o.example", 2, "PLAINTEXT"}}) {
		t.Errorf("%+v", b.listeners)
	}
	if v, ok := b.ListenerValue("OUT", "max.connections"); !ok || v != "5" {
		t.Error(v)
	}
}

func TestPropertiesSyntaxMatchesJava(t *testing.T) {
	text := "# comment\n! comment \\\na=1\n  b : 2\nc 3\nd\ne=\nf = with blanks \ng=one,\\\n   " +
		"two,\\\n\tthree\nh\\ i\\=j=k\\tl\\u00e9\\\\\nm=a=b:c\r\nn=x\ra=again\n\n   " +
		"\no=\\q\np=end\\"
	got, err := parseProperties(text)
	want := map[string]string{
		"a": "again", "b": "2", "c": "3", "d": "", "e": "", "f": "with blanks ",
		"g": "one,two,three", "h i=j": "k\tlé\\", "m": "a=b:c", "n": "x", "o": "q", "p": "end",
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
	for _, bad := range []string{`a=\u12`, `a=\uzzzz`} {
		if _, err := parseProperties(bad); err == nil {
			t.Error(bad)
		}
	}
}

func FuzzProperties(f *testing.F) {
	f.Add("a=b\\\n c\n#x\n\\u0041:1")
	f.Add("\ufeffexport KAFKA_PORT='1' # " +
		"x\r\nlog.dirs=${a:b:c}\ncreate.topics=a:1:1:compact,delete")
	f.Add("\xff\xfea\x00=\x00\x1c\x20")
	f.Fuzz(func(t *testing.T, text string) {
		_, _, err := Load(LoadOptions{File: "-", Stdin: strings.NewReader(text)})
		if err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%q", err)
		}
	})
}

// No key or value causes a panic or a multi-line error.
func FuzzValue(f *testing.F) {
	f.Add("listeners", "PLAINTEXT://:9092")
	f.Add("log.cleaner.min.cleanable.ratio", "1e3")
	f.Add("controller.quorum.voters", "1@h:1")
	f.Fuzz(func(t *testing.T, key, value string) {
		_ = CheckBroker(key, value)
		_ = CheckTopic(key, value)
		_ = CheckGroup(key, value)
		_ = CheckClientMetrics(key, value)
		_, _, err := Load(LoadOptions{Set: []string{key + "=" + value}})
		if err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%q", err)
		}
	})
}
