package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/credentials"
	"oncelog/internal/objstore"
	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/security/setup"
)

const recoveryKeyUsage = "take the authority's key out with the recovery key in `FILE`"

// readRecoveryKey returns nil for the empty name.
func readRecoveryKey(name string) (*objstore.Keyring, error) {
	if name == "" {
		return nil, nil
	}
	text, err := config.ReadText(name)
	if err != nil {
		return nil, fmt.Errorf("--recovery-key: %w", err)
	}
	keys, err := objstore.ParseKeyring(text)
	if err != nil {
		return nil, fmt.Errorf("--recovery-key: %s is no file of a recovery key", name)
	}
	return keys, nil
}

// A restoredSecurity secures the node that a restore makes.
type restoredSecurity struct {
	ctx    context.Context
	flags  *restoreFlags
	backup bucket.Backup
	source source
	// adminPassword is the one that a pod is going to give to admin, or empty.
	adminPassword string
	// recoveryKey may be nil. It is read before the command takes the user of a service.
	recoveryKey *objstore.Keyring
	// replaced is the policy that the node had before the restore, or nil.
	replaced *setup.Policy
	// dropsPolicy means that the backup has a policy, and the node Kafka's settings for security.
	dropsPolicy bool

	setup.Restoration          // Policy is nil if the node is not secured
	isLatest          bool     // Policy is known to be the last that the bucket has
	isUnsure          bool     // see bucket.Restored.LoginsUnknown
	revived           []string // see bucket.Restored
	tokens, rights    []string // likewise
	otherAdmin        bool     // likewise
}

// A savedState is the metadata of a backup or of a catalog.
type savedState struct {
	image  *cluster.Image
	policy *cluster.Security               // may be nil
	time   time.Time                       // of a catalog
	topics map[protocol.UUID]*bucket.Topic // of a catalog's last backup
}

func decodeState(metadata []byte) (s savedState, err error) {
	s.image, err = cluster.DecodeBackup(metadata)
	if err == nil {
		s.policy, err = cluster.DecodeSecurity(metadata)
	}
	return s, err
}

// lastState returns the last catalog of a selection. Its image is nil if that cannot be read.
func (r *restoredSecurity) lastState(sel bucket.Selection) savedState {
	last, err := sel.FindLatest(r.ctx, r.flags.store)
	if err != nil || last.Key == "" {
		return savedState{}
	}
	return r.readState(last.Key)
}

func (r *restoredSecurity) readState(key string) savedState {
	catalog, err := bucket.Load(r.ctx, r.flags.store, key, nil)
	if err != nil || catalog.Tiers == nil {
		return savedState{}
	}
	state, _ := decodeState(catalog.Tiers.Metadata) // The caller checks the image.
	state.time = catalog.Tiers.Time
	if catalog.Backup != nil {
		state.topics = catalog.Backup.Topics
	}
	return state
}

// lastStates returns the last catalog of each history, or nil if the bucket cannot be listed.
func (r *restoredSecurity) lastStates() (states []savedState) {
	all, _ := bucket.Selection{}.Select(r.ctx, r.flags.store)
	for _, l := range all {
		if key := l.Last().Key; key != "" {
			states = append(states, r.readState(key))
		}
	}
	return states
}

// isLast reports whether no history of the bucket has gone on after a state. A restored cluster
// has another id, so any other history may be a successor.
func isLast(s savedState, all []savedState) bool {
	return all != nil && s.image != nil && !slices.ContainsFunc(all, func(other savedState) bool {
		return other.image == nil || other.time.After(s.time)
	})
}

// successors returns the metadata of the clusters that have gone on with the backup's topics after
// its time. A restore keeps the ids of the topics.
func (r *restoredSecurity) successors(own savedState, all []savedState) (found []*cluster.Image) {
	ids := slices.Collect(maps.Keys(own.topics))
	ids = slices.AppendSeq(ids, maps.Keys(r.readState(r.backup.Key).topics))
	for _, s := range all {
		isShared := func(id protocol.UUID) bool { return s.topics[id] != nil }
		if s.image != nil && s.time.After(r.backup.Time) && slices.ContainsFunc(ids, isShared) {
			found = append(found, s.image)
		}
	}
	return found
}

// missesLaterStates reports whether the bucket may have a later state that cannot be read, or of
// which it is unknown whether it is a successor's. v0.5.0 has written no catalogs.
func (r *restoredSecurity) missesLaterStates(own savedState, all []savedState) bool {
	return all == nil || own.image == nil || slices.ContainsFunc(all, func(s savedState) bool {
		return s.image == nil ||
			len(s.topics) == 0 && s.time.After(r.backup.Time) && !s.time.Equal(own.time)
	})
}

// plan implements bucket.RestoreOptions.Secure.
func (r *restoredSecurity) plan(metadata []byte) (apply func() error, _ error) {
	f := r.flags
	backup, err := decodeState(metadata)
	if err != nil {
		return nil, err
	}
	if n, err := r.source.load(nil); err != nil || n.Policy == nil && n.CheckInvite() != nil {
		r.dropsPolicy = backup.policy != nil
		return nil, err // The node has Kafka's own settings for security.
	}
	recoveryKey := r.recoveryKey
	latest := r.lastState(bucket.Selection{Cluster: r.backup.History().ClusterID()})
	own := r.lastState(bucket.Selection{History: r.backup.History().Name()})
	r.decide(backup, own, latest, recoveryKey, f.keys)
	switch {
	case recoveryKey != nil && r.Policy == nil:
		return nil, errors.New(`the bucket has no authority, because its cluster was open or ran ` +
			`v0.5.0: leave out --recovery-key, and run "oncelog secure" before the node starts`)
	case recoveryKey != nil && !r.keepsAuthority():
		return nil, errors.New("the recovery key does not open the cluster's last authority: " +
			"pass the newest one, or leave out --recovery-key for a new authority")
	case r.Policy == nil && r.replaced != nil:
		return r.staySecured, nil
	case r.Policy == nil:
		return nil, nil
	}
	return func() error {
		n, err := r.source.load(new(setup.Change))
		if err != nil {
			return err
		}
		return n.Restore(r.Restoration)
	}, nil
}

// staySecured gives the node its own policy again, with new keys.
func (r *restoredSecurity) staySecured() error {
	n, err := r.source.load(&setup.Change{Policy: *r.replaced})
	if err != nil {
		return err
	}
	return n.Save()
}

// policyAside returns the last policy that an earlier attempt has set aside, or nil.
func policyAside(n *setup.Node) (policy *setup.Policy) {
	entries, _ := os.ReadDir(n.DataDir()) // The restore reports an unreadable directory.
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".refused-") {
			continue
		}
		name := filepath.Join(n.DataDir(), e.Name(), filepath.Base(n.Dir), "policy.json")
		data, err := os.ReadFile(name)
		if err == nil {
			policy = new(setup.Policy)
			_ = json.Unmarshal(data, policy) // The zero policy is secure too.
		}
	}
	return policy
}

// decide takes the authority that the clients have, also for an earlier backup. own is the last
// state of the backup's history, and latest that of a history which may continue it.
func (r *restoredSecurity) decide(backup, own, latest savedState, keys ...*objstore.Keyring) {
	r.Secrets = credentials.Plaintexts{}
	for _, s := range []savedState{backup, own, latest} {
		for _, file := range keys {
			if s.policy != nil {
				r.Secrets.Recover(s.policy, file)
			}
		}
	}
	r.Policy = cmp.Or(latest.policy, own.policy, backup.policy)
	if r.Policy != nil && !r.keepsAuthority() { // A restore without the key may have come between.
		r.Policy = cmp.Or(own.policy, backup.policy, r.Policy)
	}
	r.isLatest = latest.policy != nil && r.Policy != nil &&
		bytes.Equal(credentials.Trusted(latest.policy), credentials.Trusted(r.Policy))
	last := own.image
	if r.isLatest {
		last = latest.image
	}
	all := r.lastStates()
	r.isLatest = r.isLatest && isLast(latest, all)
	var later []*cluster.Image
	if !r.isLatest {
		later = r.successors(own, all)
	}
	if last != nil {
		later = append(later, last)
	}
	hasLogins := r.adminPassword != ""
	for u := range backup.image.ScramUsers() {
		hasLogins = hasLogins || u.Name != setup.Admin && u.Name != cluster.NodeUser
		hasEnded := func(im *cluster.Image) bool { return isRevived(u, backup.image, im) }
		if slices.ContainsFunc(later, hasEnded) {
			r.revived = append(r.revived, u.Name)
		}
	}
	for t := range backup.image.DelegationTokens() {
		hasLogins = true
		hasEnded := func(im *cluster.Image) bool { return endsEarlier(im.DelegationToken(t.ID), t) }
		if slices.ContainsFunc(later, hasEnded) && time.Now().UnixMilli() < t.ExpiryMillis {
			r.tokens = append(r.tokens, t.ID+" of "+t.Owner)
		}
	}
	r.rights = revivedRights(backup.image, later)
	for range backup.image.ACLs().All() { // Its user may log in with a certificate.
		hasLogins = true
	}
	r.isUnsure = hasLogins && r.missesLaterStates(own, all)
	r.WasOpen = backup.policy == nil || backup.policy.Open
	r.otherAdmin = r.adminPassword != "" && hasOtherAdmin(later, r.adminPassword, r.Policy != nil)
	r.KeepsAdmin = r.keepsAuthority() && r.isLatest && !r.WasOpen &&
		!slices.Contains(r.revived, setup.Admin)
	r.revived = slices.DeleteFunc(r.revived, func(user string) bool { return user == setup.Admin })
}

// hasOtherAdmin reports whether admin has another password in one of the states, or has been
// removed. Only a cluster with a policy is known to have had that user.
func hasOtherAdmin(states []*cluster.Image, password string, hasPolicy bool) bool {
	return slices.ContainsFunc(states, func(im *cluster.Image) bool {
		admin := im.ScramUser(setup.Admin)
		if admin == nil {
			return hasPolicy
		}
		return !admin.HasPassword(password)
	})
}

// endsEarlier reports whether a token has been removed since the backup, or its expiry brought
// forward. last may be nil.
func endsEarlier(last, backup *cluster.DelegationToken) bool {
	return last == nil || last.ExpiryMillis < backup.ExpiryMillis
}

// isRevived reports whether a password that a user has in the backup had ended by the last state.
func isRevived(u *cluster.ScramUser, backup, last *cluster.Image) bool {
	o := backup.Overlap(u.Name)
	return !reflect.DeepEqual(u, last.ScramUser(u.Name)) ||
		o != nil && time.Now().Before(o.Until) && !reflect.DeepEqual(o, last.Overlap(u.Name))
}

// revivedRights returns the principals for whom a later state lacks a grant of the backup, or has
// a denial that the backup lacks.
func revivedRights(backup *cluster.Image, later []*cluster.Image) []string {
	found := map[string]bool{}
	addMissing := func(from, in *cluster.Image, permission kmsg.ACLPermissionType) {
		for acl := range from.ACLs().All() {
			if acl.Permission == permission && !in.ACLs().Contains(acl) {
				found[acl.Principal] = true
			}
		}
	}
	for _, im := range later {
		addMissing(backup, im, kmsg.ACLPermissionTypeAllow)
		addMissing(im, backup, kmsg.ACLPermissionTypeDeny)
	}
	return slices.Sorted(maps.Keys(found))
}

func (r *restoredSecurity) keepsAuthority() bool {
	return r.Policy != nil && r.Secrets.HasIssuer(r.Policy)
}

func (r *restoredSecurity) describe(result *bucket.Restored) {
	result.Secured = r.Policy != nil || r.replaced != nil
	result.KeptAuthority = r.keepsAuthority()
	result.KeptAdmin = r.KeepsAdmin
	result.OtherAdmin = r.otherAdmin
	result.Revived = r.revived
	result.RevivedTokens = r.tokens
	result.RevivedRights = r.rights
	result.LoginsUnknown = r.isUnsure
	result.Warnings = r.warnings()
}

// outcome returns the sentences that follow those on the data.
func (r *restoredSecurity) outcome() (lines []string) {
	const (
		hint  = ` For other machines, run "oncelog secure --listen :PORT --host NAME".`
		fresh = "The node is secured with a new authority and a new password for admin"
	)
	switch {
	case r.dropsPolicy:
		lines = append(lines, `Warning: the node is NOT secured as its cluster was, because its `+
			`settings have an authorizer, TLS or SASL of their own. Before it starts, check that `+
			`those admit no stranger, or remove them and run "oncelog secure".`)
	case r.Policy == nil && r.replaced != nil:
		lines = append(lines, "The node stays secured, although the backup's cluster was not. "+
			"Its keys and the password of admin are new, so clients need new files.")
	case r.Policy == nil:
	case r.keepsAuthority():
		lines = append(lines, "The node is secured with the old authority, so clients keep their "+
			"files if its name stays."+hint)
	case len(r.Policy.Authorities) == 0:
		lines = append(lines,
			fresh+`. Give it your own certificate with "oncelog secure --cert FILE".`)
	case r.Policy.RecoveryKey != nil:
		lines = append(lines,
			fresh+", so clients need new files. To avoid that, restore with --recovery-key."+hint)
	default:
		lines = append(lines, fresh+", so clients need new files."+hint)
	}
	if r.keepsAuthority() && !r.KeepsAdmin {
		lines = append(lines, "The password of admin in this backup may have ended, or anyone "+
			"could have set it. A new one is in secure/admin.password.")
	}
	return append(lines, r.warnings()...)
}

// warnings returns the sentences on keys, logins and rights that may have ended since the backup.
func (r *restoredSecurity) warnings() (lines []string) {
	isStolen := func(a cluster.Secret) bool { return a.Stolen }
	if r.keepsAuthority() && slices.ContainsFunc(r.Policy.Authorities, isStolen) {
		lines = append(lines, `A node whose key was revoked may have that authority's key: `+
			`replace it with "oncelog secure rotate authority".`)
	}
	if r.Policy != nil && !r.isLatest {
		lines = append(lines, `The bucket has a later history or a damaged catalog, so users, `+
			`tokens and the authority may have changed since. Review "oncelog user list", and `+
			`run "oncelog secure rotate authority --now" if the authority was stolen.`)
	}
	if len(r.revived) > 0 {
		lines = append(lines, fmt.Sprintf(`These users have their passwords of the backup again, `+
			`which were replaced or removed since: %s. Run "oncelog user passwd" or "oncelog user `+
			`remove" for each.`, prose.Abridge(r.revived)))
	}
	if r.otherAdmin {
		lines = append(lines, `The password that admin gets is not its last one, and may have `+
			`ended. If so, run "oncelog user passwd admin", and update the secret.`)
	}
	if len(r.tokens) > 0 {
		lines = append(lines, fmt.Sprintf(`These delegation tokens had ended, and are valid `+
			`again: %s. Expire them with "oncelog kafka-delegation-tokens".`,
			prose.Abridge(r.tokens)))
	}
	if len(r.rights) > 0 {
		lines = append(lines, fmt.Sprintf(`These users have rights again that were revoked or `+
			`denied since: %s. Review "oncelog user list".`, prose.Abridge(r.rights)))
	}
	return lines
}
