//go:build chart

package chart

import (
	"strings"
	"testing"
)

func TestRollbackRevivesOnlyThePasswordsThatAReleaseHasEnded(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, name := range []string{"first", "second"} {
		s.putSecret(name, map[string][]byte{"password": []byte("a-long-password-" + name)})
	}
	const values = upgrade + "--wait --set replicas=1,prune=true,"
	s.helm(values + "declare.topics.orders.partitions=1," +
		"declare.users.alice.passwordSecret.name=first,declare.users.bob.passwordSecret.name=first")
	s.run(inPod(0, "user passwd alice"))
	s.helm(values + "declare.topics.orders.partitions=2," +
		"declare.users.alice.passwordSecret.name=second," +
		"declare.users.eve.passwordSecret.name=second")
	s.await(logOf(0), "- user bob(.|\n)*applied the declaration")
	s.helm("rollback oncelog")
	s.await(logOf(0), "not set again.*user=alice(.|\n)*applied the declaration")
	if n := strings.Count(s.run(logOf(0)), "~ user alice"); n != 1 {
		t.Errorf("alice's password was changed %d times", n)
	}
	users := s.run(inPod(0, "user list"))
	if !strings.Contains(users, "bob") || strings.Contains(users, "eve") {
		t.Errorf("after the rollback, the users are:\n%s", users)
	}
}

func TestRollbackKeepsAPasswordThatWasSetWithAnOverlap(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const values = upgrade + "--wait --set replicas=1,declare.users.alice.passwordSecret.name="
	for _, name := range []string{"first", "second"} {
		s.putSecret(name, map[string][]byte{"password": []byte("a-long-password-" + name)})
		s.helm(values + name)
	}
	s.await(logOf(0), "~ user alice(.|\n)*applied the declaration")
	s.run(inPod(0, "user passwd alice --overlap 1m"))
	s.helm("rollback oncelog")
	s.await(logOf(0), "not set again.*user=alice")
}

func TestRollbackUndoesOnlyTheRightsThatAReleaseHasChanged(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const values = upgrade + "--wait --set replicas=1,prune=true," +
		"declare.rights.bob[0].allow=describe,declare.rights.bob[0].resources="
	s.helm(values + "{orders,revoked,wider}," +
		"declare.rights.eve[0].allow=describe,declare.rights.eve[0].resources={pruned}")
	s.run(inPod(0, "revoke bob describe revoked"))
	s.run(inPod(0, "deny bob describe manual"))
	s.helm(values + "{orders},declare.rights.bob[1].deny=describe," +
		"declare.rights.bob[1].resources={manual,declared}")
	s.await(logOf(0), "- allow eve describe pruned(.|\n)*applied the declaration")
	s.helm("rollback oncelog")
	s.await(logOf(0), "- deny bob describe declared(.|\n)*applied the declaration")
	state := s.run(inPod(0, "export"))
	for name, want := range map[string]bool{
		"pruned": true, "manual": true, "revoked": false, "wider": false,
	} {
		if strings.Contains(state, "["+name+"]") != want {
			t.Errorf("the right on %s is wrong after the rollback:\n%s", name, state)
		}
	}
}

func TestEarlierServiceAccountHasTheRoleOnlyOnRequest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const values = upgrade + "--wait --set replicas=1"
	s.helm(values + ",serviceAccount.create=false,serviceAccount.name=default")
	s.refused("helm "+values, "serviceAccount.earlier")
	s.helm(values + ",serviceAccount.earlier={default}")
	s.settle(1)
	s.helm(values)
	s.refused("kubectl auth can-i get secret/oncelog --as system:serviceaccount:"+s.namespace+
		":default", "no")
}

func TestRollbackToAShorterRetentionOfTheEarlierChartWaitsForConsent(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		"--set replicas=1 " + small + retention + "24")
	s.helm("upgrade oncelog " + chartDir + " --reuse-values --wait --set image.tag=latest " +
		"--set acceptDeletionUntil=2999-01-01" + retention + "2160")
	s.helm("rollback oncelog --no-hooks")
	s.await(logOf(0), "log.retention.ms would delete records.*kubectl annotate")
	s.run("kubectl annotate statefulset oncelog oncelog/accept-deletion-until=2999-01-01")
	s.await("kubectl get pod oncelog-0 -o jsonpath={.spec.containers[0].image}", "v0.5.0")
}

func TestReplacedJoinSecretDoesNotReturn(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait --set replicas=1")
	first := string(s.secret("oncelog", "join-secret"))
	second := strings.Repeat("a-long-secret", 3)
	for _, value := range []string{second, first} {
		s.run(`kubectl patch secret oncelog -p {"stringData":{"join-secret":"` + value + `"}}`)
		s.run("kubectl delete pod oncelog-0")
		s.settle(1)
		if kept := string(s.secret("oncelog", "join-secret")) == value; kept != (value == second) {
			t.Errorf("the secret keeps the value %s: %t", value, kept)
		}
	}
}

func TestConsentStartsNoPodOfThePreviousRelease(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait" + retention + "-1")
	s.uninstall()
	s.helm(upgrade)
	s.await(logOf(0), "does not start.*log.retention.ms would delete records")
	s.helm(upgrade + "--set acceptDeletionUntil=2999-01-01" + retention + "8760")
	for number := range 2 {
		s.await(logOf(number), "does not start.*so delete this pod")
	}
	s.run("kubectl delete pod oncelog-0 oncelog-1")
	s.settle(3)
}

func TestRollbackToAnEarlierExistingSecretAdmitsNoNode(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	values := ownSecret(t)
	for _, name := range []string{"first", "second"} {
		values["join-secret"] = []byte(strings.Repeat(name, 8))
		s.putSecret(name, values)
		s.helm(upgrade + "--wait --set replicas=1,existingSecret=" + name)
	}
	s.helm("rollback oncelog 1 --wait --timeout 4m")
	s.await(logOf(0), "no node can join through this pod")
	s.run("kubectl scale statefulset oncelog --replicas 2")
	s.await(logOf(1), "waiting for the cluster.*does not know the token")
}
