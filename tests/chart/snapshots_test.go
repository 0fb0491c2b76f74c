//go:build chart

package chart

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
)

func TestDeclarationIsAppliedAgainToAVolumeThatWasPutBack(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const values = upgrade + "--wait --set replicas=1,declare.users.bob.passwordSecret.name=bob"
	s.helm(values)
	shell := func(script string) { s.feed("kubectl exec -i oncelog-0 -- bash -e", script) }
	shell("cd /var/lib/oncelog; cp -a data earlier; cp data.applied earlier.applied")
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-2")})
	const later = values + ",declare.topics.later.partitions=1," +
		"declare.rights.bob[0].allow=read,declare.rights.bob[0].resources={later}"
	s.helm(later)
	s.await(logOf(0), "topic later(.|\n)*applied the declaration")
	s.await(logOf(0), "~ user bob")
	s.awaitMark()
	shell("cd /var/lib/oncelog; mv data newer; mv earlier data; mv earlier.applied data.applied")
	s.run("kubectl delete pod oncelog-0")
	s.helm(later + s.acceptReturn())
	s.await(logOf(0), "topic later")
	s.await(logOf(0), "~ user bob")
	s.await(logOf(0), "grant is left out: . allow bob read")
	bob := s.brokers().NewClient(s.admin()[0], login("bob", []byte("a-long-password-2")))
	defer bob.Close()
	testenv.WaitFor(t, timeout, "bob logs in", func() bool { return bob.Ping(t.Context()) == nil })
}

func TestPrunedUserDoesNotReturnWithAVolumeThatWasPutBack(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const (
		values = upgrade + "--wait --set replicas=1"
		user   = ",declare.users.%s.passwordSecret.name=bob," +
			"declare.rights.%[1]s[0].allow=describe,declare.rights.%[1]s[0].resources={orders}"
	)
	s.helm(values + fmt.Sprintf(user, "bob"))
	shell := func(script string) { s.feed("kubectl exec -i oncelog-0 -- bash -e", script) }
	shell("cd /var/lib/oncelog; cp -a data earlier; cp data.applied earlier.applied")
	s.helm(values + ",prune=true" + fmt.Sprintf(user, "eve"))
	s.await(logOf(0), "- user bob(.|\n)*applied the declaration")
	s.awaitMark()
	s.helm(values)
	shell("cd /var/lib/oncelog; mv data newer; mv earlier data; mv earlier.applied data.applied")
	s.run("kubectl delete pod oncelog-0")
	s.helm(values + s.acceptReturn())
	if state := s.run(inPod(0, "export")); strings.Contains(state, "bob") {
		t.Errorf("the user has returned:\n%s", state)
	}
}

func TestVolumeFromBeforeAnyDeclarationKeepsNoEndedPasswordQuietly(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const values = upgrade + "--wait --set replicas=1"
	s.helm(values)
	s.run(inPod(0, "user add bob"))
	shell := func(script string) { s.feed("kubectl exec -i oncelog-0 -- bash -e", script) }
	shell("cd /var/lib/oncelog; cp -a data earlier")
	s.helm(values + ",declare.users.bob.passwordSecret.name=bob")
	s.await(logOf(0), "~ user bob(.|\n)*applied the declaration")
	s.await("kubectl get secret oncelog-applied -o yaml", " record: ")
	shell("cd /var/lib/oncelog; mv data newer; mv earlier data")
	s.run("kubectl delete pod oncelog-0")
	s.await(logOf(0), "bob has another password")
	s.await("kubectl get statefulset oncelog", "0/1")
}

func TestVolumeThatWasPutBackServesAndDeletesNothingWithoutConsent(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const undeclared = upgrade + "--wait --set replicas=1," +
		`settings.log\.initial\.task\.delay\.ms=0,` +
		`settings.log\.retention\.check\.interval\.ms=50`
	const values = undeclared + ",declare.users.bob.passwordSecret.name=bob," +
		"declare.rights.bob[0].allow=write,declare.rights.bob[0].resources={orders}," +
		`declare.topics.orders.settings.retention\.ms=`
	s.helm(values + "1h")
	shell := func(script string) { s.feed("kubectl exec -i oncelog-0 -- bash -e", script) }
	bob := s.brokers().NewClient(s.admin()[0], login("bob", []byte("a-long-password-1")))
	defer bob.Close()
	testenv.WaitFor(t, timeout, "bob is connected",
		func() bool { return bob.Ping(t.Context()) == nil })
	expiry := time.Now().Add(30 * time.Second) // after the copy is made
	must(t, bob.ProduceSync(t.Context(), &kgo.Record{
		Topic: "orders", Value: []byte("first"), Timestamp: expiry.Add(-time.Hour),
	}).FirstErr())
	shell("cd /var/lib/oncelog; cp -a data earlier; grep -rq first earlier/orders-0")
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-2")})
	s.helm(values + "30d")
	s.await(logOf(0), "retention.ms changes(.|\n)*applied the declaration")
	s.await(logOf(0), "~ user bob")
	s.awaitMark()
	s.run("kubectl delete secret bob")
	shell("cd /var/lib/oncelog; mv data newer; mv earlier data")
	s.run("kubectl delete pod oncelog-0")
	s.await(logOf(0), "a password is missing")
	consent := s.acceptReturn()
	// No other change ends the holds.
	s.helm(undeclared + ",acceptDeletionUntil=2999-01-01 --wait=false")
	ctx, cancel := context.WithDeadline(t.Context(), expiry.Add(15*time.Second))
	defer cancel()
	thief := s.brokers().NewClient(s.admin()[0], login("bob", []byte("a-long-password-1")))
	defer thief.Close()
	testenv.WaitFor(t, timeout, "the record has expired long ago", func() bool {
		if thief.Ping(ctx) == nil {
			t.Fatal("the ended password works")
		}
		return ctx.Err() != nil
	})
	s.await(logOf(0), "connection closed.*serves only admin")
	s.await(inPod(0, "consume orders"), "^first\n$")
	s.helm(undeclared + consent)
	s.await(logOf(0), "retention removed segments")
}

// acceptReturn waits until pod 0 asks for that value, and returns the flag that sets it.
func (s *site) acceptReturn() string {
	s.t.Helper()
	const value = `acceptReturn=\w+`
	s.await(logOf(0), value)
	return " --set " + regexp.MustCompile(value).FindString(s.run(logOf(0)))
}

// awaitMark returns once the pods would await all that pod 0 has committed.
func (s *site) awaitMark() {
	s.t.Helper()
	testenv.WaitFor(s.t, timeout, "the secret has the last serial", func() bool {
		var r struct {
			Given   []int64
			Awaited int64
			Digest  string
		}
		must(s.t, json.Unmarshal(s.secret("oncelog-applied", "record"), &r))
		return r.Digest != "" && r.Awaited == slices.Max(r.Given)
	})
}

func TestEachStartOfAHeldPodZeroNamesTheUsersToCheck(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const values = upgrade + "--set replicas=1,declare.users.bob.passwordSecret.name=bob"
	s.helm(values + " --wait")
	s.run(inPod(0, "user passwd bob"))
	shell := func(script string) { s.feed("kubectl exec -i oncelog-0 -- bash -e", script) }
	shell("cd /var/lib/oncelog; cp -a data earlier")
	s.helm(values + ",declare.topics.later.partitions=1")
	s.await(logOf(0), "topic later(.|\n)*applied the declaration")
	s.awaitMark()
	shell("cd /var/lib/oncelog; mv data newer; mv earlier data")
	for range 2 {
		s.run("kubectl delete pod oncelog-0")
		s.await(logOf(0), "not known to have the declared password.*user=bob")
	}
}
