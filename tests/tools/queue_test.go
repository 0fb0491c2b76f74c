package tools

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// startQueue creates the share group $P with a dead-letter queue, and the topic $P of one
// partition. In the shell, "queue" is the command, and "take" the share consumer.
func startQueue(t *testing.T, configs string) (*brokertest.Broker, *shell) {
	b, s := startBroker(t)
	s.preamble += fmt.Sprintf(`queue() { '%s' queue "$@" --bootstrap-server $B; }
		take() { share_consumer --topic $P --group $P --timeout-ms 60000 "$@"; }
		named() { sed "s/$P/q/g" | tr -s ' '; }
		`, brokertest.Binary(t))
	s.expect(`set -e; exec >/dev/null; topics --create --topic $P
		topics --create --topic dlq.$P --config errors.deadletterqueue.group.enable=true
		configs --alter --group $P --add-config errors.deadletterqueue.topic.name=dlq.$P`+configs+`
		share_groups --reset-offsets --group $P --topic $P --to-earliest --execute`, "")
	return b, s
}

// await repeats a script until it prints want.
func (s *shell) await(script, want string) {
	s.t.Helper()
	if !testenv.Poll(time.Minute, func() bool {
		got, _ := s.run(script)
		return got == want
	}) {
		s.expect(script, want)
	}
}

func (s *shell) awaitDead(n int) {
	s.t.Helper()
	s.await(`queue $P --json | sed -n 's/.*"dead": //p'`, fmt.Sprintln(n))
}

func TestQueueCountsRecords(t *testing.T) {
	b, s := startQueue(t, "")
	s.expect(`seq 9 | producer --topic $P; take --max-messages 1; take --max-messages 2 --reject
		take --max-messages 3 --release`, "1\n2\n3\n4\n5\n6\n")
	s.await(`queue $P | named`,
		"Share group q has 0 members. Its dead-letter topic is dlq.q.\n\n"+
			"TOPIC PARTITION START WAITING LOCKED RETRIED DEAD\nq 0 3 3 0 3 2\n")

	// A member that has fetched and acknowledges nothing holds the locks.
	client := newClient(t, b, kgo.ShareGroup(s.prefix), kgo.ConsumeTopics(s.prefix))
	must(t, client.PollFetches(t.Context()).Err())
	s.await(`queue $P | named | tail -1`, "q 0 3 0 6 0 2\n")
}

const putTwo = "Put 2 dead-letter records back into q-0.\n" +
	"Other groups that read q see these records again, too.\n"

func TestRedrivePutsEachRecordBackOnce(t *testing.T) {
	_, s := startQueue(t, "")
	s.expect(`printf 'h:1\tk\tv\nh:2\tl\tw\n' | producer --topic $P --reader-property parse.key=true \
		--reader-property parse.headers=true; take --max-messages 2 --reject`, "v\nw\n")
	s.awaitDead(2)
	s.expect(`queue redrive $P --dry-run | named; topics --list | grep -c redriven
		queue redrive $P | named; queue redrive $P | named
		take --max-messages 2 --reject --property print.key=true --property print.headers=true | named`,
		"Would put 2 dead-letter records back into q-0.\n"+
			"Other groups that read q would see these records again, too.\n0\n"+
			putTwo+"q has no dead-letter records to put back.\n"+
			"h:1,__dlq.redriven:dlq.q-0@0\tk\tv\nh:2,__dlq.redriven:dlq.q-0@1\tl\tw\n")
	s.awaitDead(2) // the records that were put back have died too
}

// Retention has removed the originals. Only records with a copy can go back.
func TestRedriveWithoutOriginals(t *testing.T) {
	for copies, want := range map[bool]string{
		true: putTwo,
		false: "Skipped 2 dead-letter records of q-0, because the log no longer has the " +
			"original and there is no copy: offset 0, 1.\nfailed\n",
	} {
		t.Run(fmt.Sprint(copies), func(t *testing.T) {
			b, s := startQueue(t, fmt.Sprint(",errors.deadletterqueue.copy.record.enable=", copies))
			s.expect(`seq 2 | producer --topic $P; take --max-messages 2 --reject`, "1\n2\n")
			s.awaitDead(2)
			var offsets kadm.Offsets
			offsets.AddOffset(s.prefix, 0, 2, -1)
			_, err := kadm.NewClient(newClient(t, b)).DeleteRecords(t.Context(), offsets)
			must(t, err)
			s.expect(`{ queue redrive $P || echo failed; } | named`, want)
			s.awaitDead(0)
			if copies {
				s.expect(`take --max-messages 2`, "1\n2\n")
			}
		})
	}
}

// A run fails in the middle of a round, because the topic refuses the third record. Then two runs
// race. At either isolation level, the group must find each record once.
func TestRedriveAfterAnAbortedRound(t *testing.T) {
	for _, isolation := range []string{"read_uncommitted", "read_committed"} {
		t.Run(isolation, func(t *testing.T) {
			_, s := startQueue(t, ",share.isolation.level="+isolation)
			s.expect(`printf '1\n2\n3%20000s\n4\n' | producer --topic $P
				take --max-messages 4 --reject | cut -c1`, "1\n2\n3\n4\n")
			s.awaitDead(4)
			s.expect(`configs --alter --topic $P --add-config max.message.bytes=999 >/dev/null
				queue redrive $P 2>&1 | named | grep -c 'writing to q-0: .*large'
				configs --alter --topic $P --delete-config max.message.bytes >/dev/null
				exec 3>&1 >/dev/null 2>&1; queue redrive $P & queue redrive $P; wait
				queue redrive $P; echo end | producer --topic $P
				take --max-messages 5 | cut -c1 >&3`, "1\n1\n2\n3\n4\ne\n")
		})
	}
}

func TestQueueExplainsWhatIsWrong(t *testing.T) {
	_, s := startQueue(t, "")
	s.expect(`seq 1 | producer --topic $P; take --max-messages 1 --reject`, "1\n")
	s.awaitDead(1)
	for _, c := range []struct{ script, want string }{
		{`queue ${P}x`, `there is no share group "qx"`},
		{`consumer --topic $P --group c --from-beginning --max-messages 1; queue c`,
			"c is a classic group, and only a share group is a queue"},
		{`configs --alter --topic $P --add-config cleanup.policy=compact; queue redrive $P`,
			"q is compacted"},
		{`share_groups --delete-offsets --group $P --topic $P; queue redrive $P`,
			"dead-letter records name the topic q, which q does not read"},
		{`topics --delete --topic $P; queue redrive $P --dry-run`,
			"Would skip 1 dead-letter record of q-0, because that partition no longer exists: " +
				"offset 0."},
		{`topics --delete --topic dlq.$P; queue redrive $P`,
			"the dead-letter topic dlq.q does not exist"},
		{`configs --alter --group $P --delete-config errors.deadletterqueue.topic.name
			queue redrive $P`, "q has no dead-letter topic"},
	} {
		stdout, stderr := s.run(c.script)
		got := strings.ReplaceAll(stderr+stdout, s.prefix, "q")
		if !strings.Contains(got, c.want) || !strings.HasSuffix(got, "[exit status 1]\n") {
			t.Errorf("%s\ngot %swant %s", c.script, got, c.want)
		}
	}
}
