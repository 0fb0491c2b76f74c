package explain

import (
	"cmp"
	"iter"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// A clientProblem is a recent problem and the client that had it.
type clientProblem struct {
	report.Problem
	client *report.Client
}

// problems yields the recent problems of one kind that concern the subject. For a group that does
// not advance, these include the problems of its topics' producers.
func (f *facts) problems(kind report.ProblemKind) iter.Seq[clientProblem] {
	return func(yield func(clientProblem) bool) {
		stalled := f.subject == Group && !f.advancing()
		for _, c := range f.clients {
			for _, p := range c.Problems {
				if p.Kind != kind || f.ago(p.Last) > f.recent() {
					continue
				}
				feeds := stalled && p.API == "Produce" && f.topic(p.Topic) != nil
				if (feeds || f.names(p) || slices.Contains(f.own, c) && f.implies(p)) &&
					!yield(clientProblem{p, c}) {
					return
				}
			}
		}
	}
}

// implies reports whether a problem of one of the subject's clients concerns the subject, although
// it does not name it. Several applications may share a client id, such as "rdkafka".
func (f *facts) implies(p report.Problem) bool {
	switch {
	case p.Kind == report.Throttled:
		return f.subject != Group || p.API != "Produce"
	case f.subject == Group:
		return p.Topic != "" && p.Group == "" && p.API != "Produce" &&
			(f.topic(p.Topic) != nil || len(f.topics) == 0)
	case f.subject == Transaction:
		return p.Kind == report.Denied && p.TransactionalID == "" && p.Topic+p.Group != "" &&
			slices.Contains([]string{"Metadata", "Produce", "AddPartitionsToTxn", "AddOffsetsToTxn",
				"TxnOffsetCommit"}, p.API)
	}
	return false
}

// resolved reports whether the client has since sent the same request successfully.
func (t clientProblem) resolved() bool {
	last := lastUse(t.client, t.API)
	use := topicUse(t.client, t.Topic)
	switch {
	case t.Topic == "":
	case t.API == "Produce":
		last = use.LastProduce
	case t.API == "Fetch":
		last = use.LastFetch
	case t.API == "Metadata":
		last = use.Last()
	}
	return last.After(t.Last)
}

// stops reports whether a problem stalls the subject: its client still retries, or no other
// client does the work.
func (f *facts) stops(t clientProblem) bool {
	if t.resolved() || f.isolated(t) {
		return false
	}
	if t.API == "Produce" && f.subject != Transaction {
		return f.lastProduce(t.Topic) >= f.ago(t.Last)
	}
	return t.client.Open > 0 || !f.working()
}

// often returns how often and when a problem occurred.
func (f *facts) often(t clientProblem) string {
	return text("%s, last %s ago", prose.Count(t.Count, "time"), span(f.ago(t.Last)))
}

func errorName(code int16) string { return kerr.TypedErrorForCode(code).Message }

func denials(f *facts) (found []Finding) {
	index := map[string]int{}
	for t := range f.problems(report.Denied) {
		kind, name, operation := f.needed(t)
		if t.resolved() || name == "" {
			continue
		}
		cause := text("%s may not %s the %s %s.", t.client.Principal, strings.ToLower(operation),
			strings.Replace(kind, "-", " ", 1), quoted(name))
		if _, ok := index[cause]; !ok {
			index[cause] = len(found)
			x := Finding{Code: "denied", Severity: Warning, Cause: cause}
			x.Remedy = "If it should, allow it. A rule that denies it would still win: " +
				text("%q shows those.", f.Program+" user list")
			// A report has only the start of a long name.
			if (len(name) < cutAt || name == f.name) && len(t.client.Principal) < cutAt {
				x.run(f.allow(t.client.Principal, operation, kind, name))
			}
			found = append(found, x)
		}
		x := &found[index[cause]]
		x.show("%s of client %s got %s %s.", t.API, clientName(t.client), errorName(t.Code),
			f.often(t))
		x.stallIf(f.stops(t))
	}
	return found
}

// needed returns the right that a denied client lacks. A denied DESCRIBE is only the first step
// towards READ or WRITE, which both imply it.
func (f *facts) needed(t clientProblem) (kind, name, operation string) {
	switch {
	case t.Group != "":
		kind = "group"
		name = t.Group
		operation = "READ"
	case t.TransactionalID != "":
		kind = "transactional-id"
		name = t.TransactionalID
		operation = "WRITE"
	case len(t.client.Groups) > 0 && f.subject != Transaction || t.API == "ListOffsets":
		kind = "topic"
		name = t.Topic
		operation = "READ"
	case len(t.client.Transactions) > 0 || !lastUse(t.client, "InitProducerID", "Produce").IsZero():
		kind = "topic"
		name = t.Topic
		operation = "WRITE"
	default:
		kind = "topic"
		name = t.Topic
		operation = "DESCRIBE"
	}
	if f.is(name) {
		name = f.name
	}
	switch t.Operation {
	case "DESCRIBE":
		return kind, name, operation
	case "READ", "WRITE", "TWO_PHASE_COMMIT":
		return kind, name, strings.ReplaceAll(t.Operation, "_", "-")
	}
	return kind, "", "" // such as CREATE or ALTER, which cannot cause a stall
}

// mayMatter reports whether a client that has done no work may be one that the subject needs.
func (f *facts) mayMatter(c *report.Client) bool {
	return f.ago(c.LastSeen) < f.recent() && (slices.Contains(f.own, c) ||
		!f.working() && f.suggestion == "" && len(c.Groups)+len(c.Transactions) == 0)
}

func logins(f *facts) []Finding {
	x := Finding{
		Code: "login", Severity: Warning, Cause: "A client fails to log in, so it gets no further.",
		Remedy: "Check its security.protocol, sasl.mechanism, user and password. A client " +
			"names no " +
			f.noun() + " before it has logged in, so compare the address with yours.",
	}
	for _, c := range f.clients {
		succeeded := func(other *report.Client) bool {
			return other.Principal != "" && other.ID == c.ID && other.Host == c.Host &&
				other.Since.After(c.LastSeen)
		}
		for _, p := range c.Problems {
			if (p.Kind == report.LoginFailed || p.Kind == report.Unreadable && c.Principal == "") &&
				f.mayMatter(c) && !slices.ContainsFunc(f.clients, succeeded) {
				x.show("Client %s failed on listener %s %s: %s", clientName(c), c.Listener,
					f.often(clientProblem{p, c}), p.Message)
				x.stallIf(p.Kind == report.LoginFailed && (f.subject == Group || !f.exists))
			}
		}
	}
	return withEvidence(x)
}

func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback()
}

const advertiseFix = "Set advertised.listeners to an address that the client can reach, and " +
	"restart the broker."

func advertised(f *facts) []Finding {
	x := Finding{
		Code: "advertised-address", Severity: Warning, Remedy: advertiseFix,
		Cause: "A client finds the broker, but never connects to the address that the broker " +
			"advertises.",
	}
	for _, c := range f.clients {
		_, port, _ := net.SplitHostPort(c.Dialed)
		reached := func(a string) bool {
			return a == c.Dialed || isLoopback(a) && isLoopback(c.Host) &&
				strings.HasSuffix(a, ":"+port)
		}
		if !c.OnlyAsked() || len(c.Problems) > 0 || !f.mayMatter(c) || f.ago(c.Since) < f.hold() ||
			slices.ContainsFunc(c.Advertised, reached) {
			continue
		}
		x.show("Client %s connected to %s and was told to use %s. In %s it has done nothing else.",
			clientName(c), c.Dialed, prose.Abridge(c.Advertised), span(f.ago(c.Since)))
		itself := isLoopback(c.Advertised[0]) && !isLoopback(c.Host)
		if itself {
			x.show("For that client, %s is its own machine or container.", c.Advertised[0])
		}
		x.stallIf(!f.working() && (itself || slices.Contains(f.own, c)))
	}
	return withEvidence(x)
}

// unreachable returns the finding for advertised addresses that this program cannot reach.
func unreachable(f *facts) Finding {
	x := Finding{
		Code: "advertised-address", Severity: Standstill, Remedy: advertiseFix,
		Cause: "The broker answers at " + f.Server + ", but not at the address that it advertises.",
	}
	for _, s := range f.unreachable {
		i := slices.IndexFunc(f.nodes, func(n survey.Node) bool { return n.ID == s.Node })
		x.show("Node %d advertises %s: %s.", s.Node, address(f.nodes[i]), s.Reason)
	}
	return x
}

// joinFixes has the errors that keep a consumer out of its group.
var joinFixes = map[int16]string{
	kerr.InconsistentGroupProtocol.Code: "Give all members the same group.protocol and a common " +
		"partition.assignment.strategy, or use another group.id.",
	kerr.GroupIDNotFound.Code: "A group of another type has this name. Use another group.id.",
	kerr.InvalidSessionTimeout.Code: "Set session.timeout.ms between the broker's " +
		"group.min.session.timeout.ms and group.max.session.timeout.ms.",
	kerr.GroupMaxSizeReached.Code:  "Run fewer members, or raise the broker's limit for the group.",
	kerr.FencedInstanceID.Code:     "Give each consumer its own group.instance.id.",
	kerr.UnreleasedInstanceID.Code: "Give each consumer its own group.instance.id.",
	kerr.UnsupportedAssignor.Code:  "Set group.remote.assignor to one of group.consumer.assignors.",
}

func refusedJoins(f *facts) (found []Finding) {
	seen := map[int16]bool{}
	for t := range f.problems(report.Failed) {
		fix := joinFixes[t.Code]
		if fix == "" || t.Group == "" || t.resolved() || seen[t.Code] {
			continue
		}
		seen[t.Code] = true
		x := Finding{Code: "join-refused", Severity: Warning, Remedy: fix}
		x.Cause = text("The group refuses client %s with %s.", clientName(t.client),
			errorName(t.Code))
		x.show("%s failed %s. %s", t.API, f.often(t),
			cmp.Or(t.Message, kerr.TypedErrorForCode(t.Code).Description))
		x.stallIf(!f.working())
		found = append(found, x)
	}
	return found
}

// quotaFor returns the quota that limits a client, by Kafka's order of precedence.
func (f *facts) quotaFor(c *report.Client, key string) (best *survey.Quota) {
	rank := func(q *survey.Quota, kind, own string) int {
		switch name, ok := q.Entity[kind]; {
		case !ok:
			return 0
		case name == nil:
			return 1
		case *name == own:
			return 2
		}
		return -100
	}
	highest := 0
	for i := range f.quotas {
		q := &f.quotas[i]
		user := strings.TrimPrefix(c.Principal, "User:")
		r := 3*rank(q, "user", user) + rank(q, "client-id", c.ID)
		if q.Key == key && r > highest {
			best = q
			highest = r
		}
	}
	return best
}

func quotas(f *facts) []Finding {
	x := Finding{
		Code: "quota", Severity: Warning, Cause: "A quota throttles a client.",
		Remedy: "Raise the quota, or remove it:",
	}
	for t := range f.problems(report.Throttled) {
		key := map[string]string{
			"Produce": "producer_byte_rate", "Fetch": "consumer_byte_rate",
			"ShareFetch": "consumer_byte_rate",
		}[t.API]
		q := cmp.Or(f.quotaFor(t.client, key), f.quotaFor(t.client, "request_percentage"))
		pause := millis(t.Millis)
		if q == nil || f.ago(t.Last) > pause+max(f.Patience, time.Minute) {
			continue
		}
		x.show("%s of client %s was throttled %s, by %s. Its %s is %.0f.",
			t.API, clientName(t.client), f.often(t), span(pause), q.Key, q.Value)
		x.stallIf(pause >= f.hold() && f.ago(t.Last) < pause && !f.isolated(t))
		flags := []flag{{"--alter"}, {"--delete-config", q.Key}}
		for _, kind := range [][2]string{{"user", "users"}, {"client-id", "clients"}} {
			if name, ok := q.Entity[kind[0]]; ok && name == nil {
				flags = append(flags, flag{"--entity-type", kind[1]}, flag{"--entity-default"})
			} else if ok {
				flags = append(flags, flag{"--entity-type", kind[1]}, flag{"--entity-name", *name})
			}
		}
		x.run(f.command("kafka-configs", nil, flags...))
	}
	return withEvidence(x)
}

func recordSizes(f *facts) []Finding {
	write := Finding{
		Code: "too-large-to-write", Severity: Warning,
		Cause:  "A producer's records are larger than the topic allows, so they never arrive.",
		Remedy: "Send smaller or compressed batches, or raise the topic's limit:",
	}
	for t := range f.problems(report.Failed) {
		var limit int64
		if topic := f.topic(t.Topic); topic != nil {
			limit = topic.maxBytes
		}
		if t.Code != kerr.MessageTooLarge.Code || t.Bytes > 0 && t.Bytes <= limit {
			continue
		}
		write.show("Client %s got MESSAGE_TOO_LARGE %s, for a batch of %d bytes to %s.",
			clientName(t.client), f.often(t), t.Bytes, t.Topic)
		if limit > 0 {
			write.show("max.message.bytes of %s is %d.", t.Topic, limit)
		}
		write.stallIf(f.stops(t))
		write.run(f.commandWith("topic set",
			[]string{t.Topic, text("max.message.bytes=%d", roomFor(max(t.Bytes, limit)))}))
	}
	read := Finding{
		Code: "too-large-to-read", Severity: Warning,
		Cause: "A consumer cannot get past a batch that is larger than its fetch size.",
	}
	for t := range f.problems(report.Oversized) {
		if p := (survey.TopicPartition{Topic: t.Topic, Partition: t.Partition}); f.stuckOnBatch(p) {
			read.show("The batch at offset %d of %s has %d bytes. Client %s asks for %d, and has "+
				"fetched it %s.", t.Offset, partitionName(p), t.Bytes, clientName(t.client),
				t.Limit,
				f.often(t))
			read.stallIf(!f.isolated(t))
			read.Remedy = text("Set max.partition.fetch.bytes and fetch.max.bytes of the consumer "+
				"to at least %d, and with librdkafka receive.message.max.bytes above that.",
				roomFor(t.Bytes))
		}
	}
	return withEvidence(write, read)
}

// stuckOnBatch reports whether a client fetches the same oversized batch of p again and again. The
// broker returns such a batch whole (KIP-74), and most clients accept it.
func (f *facts) stuckOnBatch(p survey.TopicPartition) bool {
	at, by := f.position(p)
	return by != nil && at.Served >= 3 &&
		slices.ContainsFunc(by.Problems, func(o report.Problem) bool {
			return o.Kind == report.Oversized && o.Topic == p.Topic && o.Partition == p.Partition &&
				o.Offset == at.Offset
		})
}

// roomFor returns the next multiple of a MiB above n.
func roomFor(n int64) int64 { return (n>>20 + 1) << 20 }

func isFencing(code int16) bool {
	return code == kerr.ProducerFenced.Code || code == kerr.InvalidProducerEpoch.Code
}

// otherErrors reports the errors of reads and writes that no other check explains.
func otherErrors(f *facts) []Finding {
	x := Finding{
		Code: "errors", Severity: Warning, Cause: "The broker rejects a client's requests.",
		Remedy: "Correct what the error names. The client's log has more.",
	}
	for t := range f.problems(report.Failed) {
		switch kerr.TypedErrorForCode(t.Code) {
		case kerr.MessageTooLarge, kerr.UnknownTopicOrPartition, kerr.UnknownMemberID,
			kerr.IllegalGeneration, kerr.StaleMemberEpoch, kerr.FencedMemberEpoch,
			kerr.CoordinatorNotAvailable, kerr.OffsetOutOfRange:
			continue
		}
		if t.resolved() || isFencing(t.Code) || joinFixes[t.Code] != "" || t.API == "Metadata" ||
			f.metDamagedTier(t) {
			continue
		}
		x.show("%s of client %s got %s %s. %s", t.API, clientName(t.client), errorName(t.Code),
			f.often(t), cmp.Or(t.Message, kerr.TypedErrorForCode(t.Code).Description))
		x.stallIf(f.stops(t) && (t.API == "Produce" || f.subject == Transaction))
	}
	return withEvidence(x)
}
