//go:build postgres

package postgres

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// startDebezium runs Debezium's outbox router on the table "captured", exactly once. The JVM has
// the options of Kafka's start script. The pause between empty polls is 10 ms instead of 500.
func (s *site) startDebezium() *process {
	cache, _ := os.UserCacheDir()
	cache += "/oncelog/suites/"
	if _, err := os.Stat(cache + "debezium/jars"); err != nil {
		s.t.Skip(`"tests/suites/run debezium" fetches the jars`)
	}
	rest := "http://" + brokertest.FreeAddr(s.t)
	file := filepath.Join(s.t.TempDir(), "worker")
	worker := fmt.Sprintf("bootstrap.servers=%s\nlisteners=%s\ngroup.id=connect\n"+
		"exactly.once.source.support=enabled\nplugin.discovery=service_load\n", s.brokers[0], rest)
	for _, part := range []string{"key", "value"} {
		worker += part + ".converter=org.apache.kafka.connect.storage.StringConverter\n"
	}
	for _, kind := range []string{"config", "offset", "status"} {
		worker += fmt.Sprintf("%s.storage.topic=%[1]s\n%[1]s.storage.replication.factor=1\n", kind)
	}
	must(s.t, os.WriteFile(file, []byte(worker), 0o600))
	p := start(s.t, exec.Command("java", "-Xms256M", "-Xmx2G", "-XX:+UseG1GC",
		"-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
		"-cp", cache+"kafka/jars/*:"+cache+"debezium/jars/*",
		"org.apache.kafka.connect.cli.ConnectDistributed", file))
	const router = "transforms.outbox."
	connector, _ := json.Marshal(map[string]any{"name": "outbox", "config": map[string]string{
		"connector.class": "io.debezium.connector.postgresql.PostgresConnector",
		"plugin.name":     "pgoutput", "exactly.once.support": "required", "topic.prefix": "shop",
		"database.hostname": "127.0.0.1", "database.port": s.port, "database.user": "postgres",
		"database.dbname": "postgres", "table.include.list": "public.captured",
		"publication.autocreate.mode": "filtered", "poll.interval.ms": "10",
		"transforms": "outbox", router + "type": "io.debezium.transforms.outbox.EventRouter",
		router + "table.field.event.key": "key", router + "table.field.event.payload": "value",
		router + "route.by.field": "topic", router + "route.topic.replacement": "${routedByValue}",
	}})
	testenv.Eventually(s.t, 2*patience, func() error {
		resp, err := http.Post(rest+"/connectors", "application/json",
			strings.NewReader(string(connector)))
		if err == nil && resp.Body.Close() == nil && resp.StatusCode != http.StatusCreated {
			return fmt.Errorf("status %s", resp.Status)
		}
		return err
	})
	testenv.WaitFor(s.t, patience, "the replication slot", func() bool {
		return s.number(`SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'`) == 1
	})
	return p
}

// A contestant moves the rows of a table to a topic.
type contestant struct {
	*process
	table, topic string
	consumer     *kgo.Client
}

// The relay and Debezium take turns on one database and broker. The first pair warms up. Rows have
// 200 bytes and 1,000 keys. Run it with -benchtime 1x.
func BenchmarkBesideDebezium(b *testing.B) {
	s := &site{server: startServer(b, "wal_level=logical", "synchronous_commit=on")}
	s.brokers = []string{brokertest.Start(b).Addr()}
	contestants := []*contestant{{table: "outbox"}, {table: "captured"}}
	for _, c := range contestants {
		s.createOutbox("--table", c.table)
		c.topic = s.createTopic(c.table, 3)
		c.consumer = s.client(kgo.ConsumeTopics(c.topic),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	contestants[0].process = s.launch()
	contestants[1].process = s.startDebezium()
	for _, round := range []string{"warm-up", "1", "2", "3"} {
		for i, name := range []string{"relay", "debezium"} {
			b.Run(round+"/"+name, func(b *testing.B) {
				c := contestants[i]
				b.ReportMetric(c.rate(b, s), "rows/s")
				b.ReportMetric(c.p99(b, s).Seconds()*1000, "p99-ms")
				status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Process.Pid))
				must(b, err)
				peak := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]
				kib, _ := strconv.ParseFloat(string(peak), 64)
				b.ReportMetric(kib/1024, "peak-MiB")
			})
		}
	}
}

// rate measures from the first of 200 transactions of 1,000 rows to the last record's arrival.
func (c *contestant) rate(b *testing.B, s *site) float64 {
	const (
		transactions = 200
		rows         = 1000
	)
	began := time.Now()
	c.consume(b, transactions*rows, func(*kgo.Record) {}, func() {
		for range transactions {
			s.exec(`INSERT INTO `+c.table+` (topic, key, value)
				SELECT $1, n, repeat('x', 200) FROM generate_series(1, $2) n`, c.topic, rows)
		}
	})
	return transactions * rows / time.Since(began).Seconds()
}

// p99 measures from before the INSERT to the record's arrival, at 200 transactions a second.
func (c *contestant) p99(b *testing.B, s *site) time.Duration {
	const rows = 2000
	var delays []time.Duration
	c.consume(b, rows, func(r *kgo.Record) {
		sent, _ := strconv.ParseInt(string(r.Value), 10, 64)
		delays = append(delays, time.Since(time.Unix(0, sent)))
	}, func() {
		tick := time.Tick(5 * time.Millisecond)
		for n := range rows {
			<-tick
			s.exec(`INSERT INTO `+c.table+` (topic, key, value) VALUES ($1, $2, $3)`,
				c.topic, fmt.Sprint(n%1000), fmt.Sprintf("%0200d", time.Now().UnixNano()))
		}
	})
	slices.Sort(delays)
	return delays[rows*99/100]
}

func (c *contestant) consume(b *testing.B, n int, visit func(*kgo.Record), write func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for n > 0 && b.Context().Err() == nil {
			for r := range c.consumer.PollFetches(b.Context()).RecordsAll() {
				n--
				visit(r)
			}
		}
	}()
	write()
	select {
	case <-done:
	case <-time.After(2 * patience):
		b.Fatal("records are missing")
	}
}
