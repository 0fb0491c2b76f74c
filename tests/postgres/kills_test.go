//go:build postgres

package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/twophase"
)

var kills = flag.Int("kills", 25, "the number of processes to kill, for each size of cluster")

// urlVariable turns the test binary into the application.
const urlVariable = "ACCOUNTS_DATABASE"

// runApplication raises accounts until its input ends. Without brokers, it uses the outbox.
func runApplication(url string, brokers []string) {
	ctx := context.Background()
	database, err := sql.Open("pgx", url)
	if err != nil {
		panic(err)
	}
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	const backoff = 20 * time.Millisecond
	var db *twophase.DB
	for retry := time.Tick(backoff); db == nil && len(brokers) > 0; <-retry {
		db, _ = twophase.Open(ctx, database, "shop", kgo.SeedBrokers(brokers...),
			kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(backoff),
			kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	}
	raise := func(account int) error { return raiseAtomically(ctx, db, account) }
	if db == nil {
		raise = func(account int) error { return raiseWithOutbox(ctx, database, account) }
	}
	var workers sync.WaitGroup
	for range 3 {
		workers.Go(func() {
			for retry := time.Tick(backoff); ; {
				if raise(rand.IntN(8)) != nil || db == nil { // nothing else limits an outbox
					<-retry
				}
			}
		})
	}
	workers.Wait()
}

func startApplication(t *testing.T, s *server, brokers []string) (kill func()) {
	cmd := exec.Command(os.Args[0], brokers...)
	cmd.Env = append(os.Environ(), urlVariable+"="+s.url)
	_, err := cmd.StdinPipe()
	must(t, err)
	return start(t, cmd).kill
}

// Two instances run while they, the brokers and the database are killed, and their writers closed.
func TestKillsLoseNothing(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", size), func(t *testing.T) {
			t.Parallel()
			s := startServer(t)
			c := brokertest.StartCluster(t, size, withTwoPhase,
				"transaction.state.log.num.partitions=3", "create.topics="+topic+":3")
			s.createAccounts()
			start := func() func() { return startApplication(t, s, c.Addrs()) }
			instances := []func(){start(), start()}
			const total = `SELECT sum(version) FROM accounts`
			for range *kills {
				goal := s.number(total) + 1 + rand.IntN(20)
				testenv.WaitFor(t, patience, "progress",
					func() bool { return s.number(total) >= goal })
				switch victim := rand.IntN(4); victim {
				case 0, 1:
					s.Exec(`UPDATE twophase_writers SET closed = true WHERE id = (SELECT id
						FROM twophase_writers WHERE NOT closed ORDER BY updated DESC LIMIT 1)`)
					instances[victim]()
					instances[victim] = start()
				case 2:
					s.crash()
					s.start()
				case 3:
					n := c.Nodes[rand.IntN(size)]
					n.Kill()
					n.Restart()
				}
			}
			instances[0]()
			instances[1]()
			db, err := twophase.Open(t.Context(), s.DB, "shop", kgo.SeedBrokers(c.Addrs()...))
			must(t, err)
			defer db.Close()
			t.Logf("%d kills, %d versions", *kills, checkAccounts(t, s, c.Addrs()...))
		})
	}
}

// Two relays run while they, the application, the brokers and the database are killed.
func TestKillsOfTheOutboxLoseNothing(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", size), func(t *testing.T) {
			t.Parallel()
			c := brokertest.StartCluster(t, size, "transaction.state.log.num.partitions=3",
				"create.topics="+topic+":3")
			s := &site{server: startServer(t), brokers: c.Addrs()}
			s.createAccounts()
			s.createOutbox()
			relays := []*process{s.launch(), s.launch()}
			killApplication := startApplication(t, s.server, nil)
			const inserted = `SELECT coalesce(pg_sequence_last_value('outbox_id_seq'), 0)`
			relayed := func() int {
				return s.number(`SELECT coalesce(min(id) - 1, (` + inserted + `)) FROM outbox`)
			}
			for range *kills {
				goal := s.number(inserted) + 1 + rand.IntN(20)
				testenv.WaitFor(t, patience, "progress", func() bool { return relayed() >= goal })
				switch victim := rand.IntN(5); victim {
				case 0, 1:
					i := slices.IndexFunc(relays, (*process).isRelaying)
					relays[max(i, 0)].kill()
					relays[max(i, 0)] = s.launch()
				case 2:
					killApplication()
					killApplication = startApplication(t, s.server, nil)
				case 3:
					s.crash()
					s.start()
				case 4:
					n := c.Nodes[rand.IntN(size)]
					n.Kill()
					n.Restart()
				}
			}
			killApplication()
			s.exec(`SELECT FROM accounts FOR UPDATE`) // waits for its last commits
			s.awaitRows(0)
			t.Logf("%d kills, %d versions", *kills, checkAccounts(t, s.server, c.Addrs()...))
		})
	}
}

func (p *process) isRelaying() bool {
	log := p.log.String()
	return strings.LastIndex(log, "Relaying") > strings.LastIndex(log, "Standing by")
}

// The unsafe way commits in the database and then produces. Both have 8 writers.
func BenchmarkCommit(b *testing.B) {
	s := startServer(b)
	ctx := b.Context()
	seed := kgo.SeedBrokers(brokertest.Start(b, withTwoPhase, "create.topics="+topic+":3").Addr())
	s.createAccounts()
	database, err := sql.Open("pgx", s.url+"&synchronous_commit=on")
	must(b, err)
	defer database.Close()
	database.SetMaxIdleConns(16)
	db, err := twophase.Open(ctx, database, "shop", seed)
	must(b, err)
	defer db.Close()
	client, err := kgo.NewClient(seed, kgo.ProducerLinger(0))
	must(b, err)
	defer client.Close()
	run := func(name string, commit func(account int) error) {
		b.Run(name, func(b *testing.B) {
			var started atomic.Int64
			var writers sync.WaitGroup
			for range 8 {
				writers.Go(func() {
					for started.Add(1) <= int64(b.N) {
						if err := commit(rand.IntN(accounts)); err != nil {
							b.Error(err)
						}
					}
				})
			}
			writers.Wait()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commits/s")
		})
	}
	for range 3 {
		run("atomic", func(account int) error { return raiseAtomically(ctx, db, account) })
		run("unsafe", func(account int) error {
			tx, err := database.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			r, err := raise(ctx, tx, account)
			if err := cmp.Or(err, tx.Commit()); err != nil {
				return err
			}
			return client.ProduceSync(ctx, r).FirstErr()
		})
	}
}
