//go:build chart

package chart

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/workload"
)

// startS3 serves a bucket on the cluster's machine, and returns its URL.
func (s *site) startS3(secret string) string {
	t := s.t
	machine := s.run("kubectl get nodes -o jsonpath={.items[0].status.addresses[0].address}")
	l, err := net.Listen("tcp", net.JoinHostPort(machine, "0"))
	must(t, err)
	must(t, l.Close())
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "logs"), 0o700))
	server := exec.Command("rclone", "--config", os.DevNull, "serve", "s3",
		"--addr", l.Addr().String(), "--auth-key", "test,"+secret, dir)
	must(t, server.Start())
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})
	testenv.Eventually(t, timeout, func() error {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return "s3://logs/prod?region=us-east-1&endpoint=http://" + l.Addr().String()
}

func TestNewInstallationStartsFromABackup(t *testing.T) {
	t.Parallel()
	old := newSite(t)
	secret := rand.Text()
	key := make([]byte, 32)
	rand.Read(key)
	values := upgrade + "--set bucket.loginSecret=s3 --set bucket.keySecret=key " +
		"--set-literal bucket.url=" + old.startS3(secret)
	provide := func(s *site) {
		s.putSecret("key", map[string][]byte{"key": []byte(hex.EncodeToString(key))})
		s.putSecret("s3", map[string][]byte{
			"AWS_ACCESS_KEY_ID": []byte("test"), "AWS_SECRET_ACCESS_KEY": []byte(secret),
		})
	}
	s := newSite(t)
	provide(s)
	values += " --set restore.enabled="

	// An empty bucket yields no empty cluster.
	s.helm(values + "true")
	s.await("kubectl logs --previous oncelog-0", "no backup(.|\n)*no cluster was formed")
	s.uninstall()

	provide(old)
	old.helm(values + "false --wait")
	old.startLoad(old.admin()...)
	old.settle(3)
	want := old.load.Finish(t)
	old.run(inPod(0, "backup now"))
	authority := old.secret("oncelog", "ca.crt")
	old.uninstall()
	before := time.Now().UTC().Format(time.RFC3339)

	// Nor does a rehearsal.
	s.helm(values + "true --set restore.flags={--dry-run}")
	s.await("kubectl logs --previous oncelog-0", "nothing was restored")
	s.uninstall()

	s.helm(values + "true --wait")
	s.settle(3)
	if !bytes.Equal(authority, s.secret("oncelog", "ca.crt")) {
		t.Error("the restore of an encrypted bucket has changed the authority")
	}
	old.load.Options = workload.Options{Brokers: s.brokers(), Login: s.admin()}
	if got := old.load.Read(t); !got.Equal(want) {
		t.Error("the restored topics differ")
	}
	s.await(inPod(0, "topic describe "+old.load.Topics()[0]+" --json"),
		`"replicas": ?\[\s*\d,\s*\d,\s*\d`)
	s.run(inPod(1, "backup now"))

	// With the value still set, a pod that has lost its volume joins.
	s.run("kubectl delete --wait=false pvc/data-oncelog-0 pod/oncelog-0")
	s.await(logOf(0), "joined the cluster")
	s.settle(3)

	// After the loss of all volumes, the values must not bring the first backup back.
	var backups []struct{ History string }
	must(t, json.Unmarshal([]byte(s.run(inPod(1, "backup list --json --at "+before))), &backups))
	s.uninstall()
	s.run("kubectl delete pvc --all")
	s.helm(values + "true --set restore.flags={--history=" + backups[0].History + "}")
	s.await("kubectl logs --previous oncelog-0", "have later records")
}

func TestReleaseWithoutTheTieredRecordsIsNotReady(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret := rand.Text()
	url := s.startS3(secret)
	s.putSecret("s3", map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("test"), "AWS_SECRET_ACCESS_KEY": []byte(secret),
	})
	const values = upgrade + "--set replicas=1 --set bucket.loginSecret=s3 " +
		"--set-literal bucket.url="
	s.helm(values + url + " --wait")
	s.run(inPod(0, "topic create orders remote.storage.enable=true"))
	s.run(inPod(0, "backup now"))
	s.helm(values + strings.Replace(url, "prod", "prd", 1))
	s.await(logOf(0), "not ready.*another bucket")
	s.await("kubectl get statefulset oncelog", "0/1")
}

// A node that started from it would send its clients to the original.
func TestVolumeOfAPodWithAnotherNameIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--set replicas=1 --wait")
	s.helm(upgrade + "--set replicas=1,clusterDomain=elsewhere")
	s.await(logOf(0), "this volume belongs to the pod oncelog-0."+s.domain())
	s.helm(upgrade + "--set replicas=1 --wait")
}

func TestEmptyPodZeroFoundsNoClusterBesideBackups(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret := rand.Text()
	s.putSecret("s3", map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("test"), "AWS_SECRET_ACCESS_KEY": []byte(secret),
	})
	values := upgrade + "--set replicas=1 --set bucket.loginSecret=s3 " +
		"--set-literal bucket.url=" + s.startS3(secret)
	s.helm(values + " --wait")
	s.run(inPod(0, "topic create orders"))
	s.run(inPod(0, "backup now"))
	var backups []struct{ History string }
	must(t, json.Unmarshal([]byte(s.run(inPod(0, "backup list --json"))), &backups))
	s.run("kubectl delete --wait=false pvc/data-oncelog-0 pod/oncelog-0")
	s.await(logOf(0), "backups of another cluster.*"+backups[0].History)
	s.helm(values + " --set-literal restore.despite=" + backups[0].History)
	s.run("kubectl delete pod oncelog-0")
	s.settle(1)
}

func TestRestoredClusterGetsOnlyTheLaterPasswords(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret := rand.Text()
	s.putSecret("s3", map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("test"), "AWS_SECRET_ACCESS_KEY": []byte(secret),
	})
	for _, user := range []string{"alice", "bob"} {
		s.putSecret(user, map[string][]byte{"password": []byte("a-long-password-1")})
	}
	values := upgrade + "--wait --set replicas=1,bucket.loginSecret=s3," +
		"declare.users.alice.passwordSecret.name=alice,declare.users.bob.passwordSecret.name=bob " +
		"--set-literal bucket.url=" + s.startS3(secret)
	s.helm(values)
	s.run(inPod(0, "user remove bob"))
	s.run(inPod(0, "backup now"))
	var backups []struct{ Time string }
	must(t, json.Unmarshal([]byte(s.run(inPod(0, "backup list --json"))), &backups))
	s.putSecret("alice", map[string][]byte{"password": []byte("a-long-password-2")})
	s.await(logOf(0), "~ user alice(.|\n)*applied the declaration")
	s.awaitMark()
	password := s.secret("oncelog", "admin-password")
	s.uninstall()
	s.run("kubectl delete pvc --all")
	restore := values + " --set restore.enabled=true,restore.acceptOldLogins=true " +
		"--set restore.acceptUntil=2999-01-01,restore.flags={--at=" + backups[0].Time + "}"
	s.helm(restore + " --wait=false")
	s.helm(restore + s.acceptReturn())
	if bytes.Equal(password, s.secret("oncelog", "admin-password")) {
		t.Error("admin has the secret's earlier password, which may have ended")
	}
	s.await(logOf(0), "~ user alice(.|\n)*applied the declaration")
	if state := s.run(inPod(0, "export")); strings.Contains(state, "bob") ||
		strings.Contains(state, "pod.declaration") {
		t.Errorf("the restored cluster has:\n%s", state)
	}

	// Both copies of the record are lost, as in another namespace.
	s.run("kubectl delete secret oncelog-applied")
	s.run("kubectl exec oncelog-0 -- bash -c :>/var/lib/oncelog/data.applied")
	s.uninstall()
	s.helm(values)
	s.await(logOf(0), "no declared password is set(.|\n)*applied the declaration")
	if users := s.run(inPod(0, "user list")); strings.Contains(users, "bob") {
		t.Errorf("the user has returned:\n%s", users)
	}
}

// bind gives a pod a claim on a volume that has been released.
func (s *site) bind(number int, volume string) {
	s.run("kubectl patch pv " + volume + ` --type merge -p {"spec":{"claimRef":{"name":` +
		fmt.Sprintf(`"data-oncelog-%d","uid":null,"resourceVersion":null}}}`, number))
	s.feed("kubectl create -f -", fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim,
  metadata: {name: data-oncelog-%d}, spec: {volumeName: %s, accessModes: [ReadWriteOnce],
  resources: {requests: {storage: 20Gi}}}}`, number, volume))
}

func TestVolumesOfTwoInstallationsDoNotBothServe(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	volumeOf := func(number int) string {
		return s.run(fmt.Sprintf("kubectl get pvc data-oncelog-%d -o jsonpath={.spec.volumeName}",
			number))
	}
	s.helm(upgrade + "--wait")
	s.settle(3)
	earlier := []string{volumeOf(1), volumeOf(2)}
	s.uninstall()
	s.run("kubectl delete pvc --all")
	s.helm(upgrade + "--wait --set replicas=1")
	s.bind(1, earlier[0])
	s.bind(2, earlier[1])
	s.helm(upgrade)
	s.await(logOf(1), "does not start.*two installations")
	s.await(logOf(2), "does not start.*two installations")
	s.await("kubectl get statefulset oncelog", "1/3")
}

func TestEmptyBackupHidesNoTiers(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret := rand.Text()
	s.putSecret("s3", map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("test"), "AWS_SECRET_ACCESS_KEY": []byte(secret),
	})
	values := upgrade + "--set replicas=1,bucket.loginSecret=s3,bucket.backupSeconds=86400 " +
		"--set-literal bucket.url=" + s.startS3(secret)
	s.helm(values + " --wait")
	s.await(inPod(0, "backup list --json"), `"topics": ?0`)
	s.run(inPod(0, "topic create orders remote.storage.enable=true"))
	s.await(inPod(0, "backup list --json --bare"), "no backup with topics|0001-01-01")
	s.run("kubectl delete --wait=false pvc/data-oncelog-0 pod/oncelog-0")
	s.await(logOf(0), "tiers or backups of another cluster")
	s.helm(strings.Replace(values, "bucket.url", "restore.url", 1) + " --set restore.enabled=true")
	s.run("kubectl delete pod oncelog-0")
	s.await(logOf(0), `tiered since \(orders\): add --tiers`)
}

func TestRestoreRevivesNoPasswordOfAnExistingSecret(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret := rand.Text()
	s.putSecret("s3", map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("test"), "AWS_SECRET_ACCESS_KEY": []byte(secret),
	})
	s.putSecret("own", ownSecret(t))
	values := upgrade + "--set replicas=1,bucket.loginSecret=s3,existingSecret=own " +
		"--set-literal bucket.url=" + s.startS3(secret)
	s.helm(values + " --wait")
	s.run(inPod(0, "user passwd admin"))
	s.run(inPod(0, "backup now"))
	s.uninstall()
	s.run("kubectl delete pvc --all")
	s.helm(values + " --set restore.enabled=true,restore.acceptOldLogins=true " +
		"--set restore.acceptUntil=2020-01-01")
	s.await(logOf(0), "the password of admin in existingSecret")
}

func TestSecondRestoreWithoutABucketNeedsConsent(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const values = upgrade + "--wait --set replicas=1,bucket.loginSecret=s3 --set-literal "
	url := s.bucketWithLogin()
	s.helm(values + "bucket.url=" + url)
	s.run(inPod(0, "user add alice"))
	s.run(inPod(0, "backup now"))
	s.uninstall()
	s.run("kubectl delete pvc --all")
	s.helm(values + "restore.url=" + url + " --set restore.enabled=true")
	s.run(inPod(0, "user remove alice"))
	s.run("kubectl delete --wait=false pvc/data-oncelog-0 pod/oncelog-0")
	s.await(logOf(0), "in a cluster without a bucket")
}
