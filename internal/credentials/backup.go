package credentials

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"reflect"

	"oncelog/cluster"
	"oncelog/internal/nodekey"
	"oncelog/internal/objstore"
)

// A backup has the authorities, and their keys only for two recipients: the operator's recovery
// key, and the key that encrypts the bucket. Both are files of the same form.

const recoveryPurpose = "recovery"

// RecoveryRecipient returns the recipient of the first key in a file, or nil.
func RecoveryRecipient(keys *objstore.Keyring) []byte {
	first := keys.Derive(recoveryPurpose)[0]
	if first == nil {
		return nil
	}
	return nodekey.NewOpener(first).Recipient()
}

// Recover adds the secrets of a policy that any key in a file opens. keys may be nil.
func (p Plaintexts) Recover(policy *cluster.Security, keys *objstore.Keyring) {
	for _, derived := range keys.Derive(recoveryPurpose) {
		if derived != nil {
			p.Open(policy, nodekey.NewOpener(derived))
		}
	}
}

// NewRecoveryKey returns the contents of a key file, and its recipient.
func NewRecoveryKey() (text string, recipient []byte) {
	key := make([]byte, 32)
	rand.Read(key)
	text = "# The recovery key of an Oncelog cluster. Keep it off the nodes and the bucket.\n" +
		base64.StdEncoding.EncodeToString(key) + "\n"
	keys, _ := objstore.ParseKeyring(text) // It has the form of such a file.
	return text, RecoveryRecipient(keys)
}

// IsRecoverable reports whether a policy has the key of its issuer for a backup.
func IsRecoverable(policy *cluster.Security) bool {
	return len(policy.Authorities) > 0 &&
		hasCopy(&policy.Authorities[policy.Issuer], policy.RecoveryKey, policy.BucketKey)
}

// An escrow is the last result of sealing the node's files. Each encryption differs, and would look
// like a change of the metadata.
type escrow struct {
	files   *cluster.Security
	secrets Plaintexts
	sealed  *cluster.Security
}

// ForBackup returns the part of the policy that a backup has. bucketKey may be nil.
func (s *Store) ForBackup(bucketKey []byte) *cluster.Security {
	policy := s.Record()
	open := policy == nil && s.Open || policy != nil && policy.Open
	if policy == nil {
		policy = s.sealFiles(bucketKey)
	}
	part := &cluster.Security{
		Version: 1, Open: open, Issuer: policy.Issuer,
		RecoveryKey: policy.RecoveryKey, BucketKey: policy.BucketKey, StolenKeys: policy.StolenKeys,
	}
	for _, a := range policy.Authorities {
		copies := map[string][]byte{}
		for _, recipient := range [][]byte{policy.RecoveryKey, policy.BucketKey} {
			if hasCopy(&a, recipient) {
				copies[nodekey.ID(recipient)] = a.Copies[nodekey.ID(recipient)]
			}
		}
		part.Authorities = append(part.Authorities,
			cluster.Secret{Certificate: a.Certificate, Copies: copies, Stolen: a.Stolen})
	}
	return part
}

// sealFiles keeps its last result while the files cannot be read.
func (s *Store) sealFiles(bucketKey []byte) *cluster.Security {
	files, err := s.FromFiles()
	secrets, _, secretsErr := s.readSecrets()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || secretsErr != nil {
		return cmp.Or(s.escrow.sealed, new(cluster.Security))
	}
	if !isStolen(files, bucketKey) {
		files.BucketKey = bucketKey
	}
	if !reflect.DeepEqual(files, s.escrow.files) || !reflect.DeepEqual(secrets, s.escrow.secrets) {
		s.escrow = escrow{files, secrets, files.Clone()}
		for _, secret := range s.escrow.sealed.Secrets() {
			if plain := secrets[secretID(secret)]; plain != nil {
				share(files, secret, plain, nil)
			}
		}
	}
	return s.escrow.sealed
}
