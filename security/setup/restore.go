package setup

import (
	"crypto/rand"
	"errors"

	"oncelog/cluster"
	"oncelog/internal/credentials"
)

// A Restoration is what a restored node takes over from its cluster.
type Restoration struct {
	Policy  *cluster.Security
	Secrets credentials.Plaintexts // without the issuer's key, the node gets a new authority
	// KeepsAdmin means that the admin's password in the backup stays valid. It needs that key.
	KeepsAdmin bool
	// WasOpen means that anyone may have changed the backup's logins.
	WasOpen bool
}

// Restore secures a node that is being restored from a backup.
func (n *Node) Restore(r Restoration) error {
	store := credentials.New(n.credentialOptions())
	if !r.Secrets.HasIssuer(r.Policy) {
		if err := n.Save(); err != nil {
			return err
		}
		return store.WriteTheft(r.Policy)
	}
	n.granted = map[string][]byte{
		caFile: credentials.Trusted(r.Policy), caKeyFile: r.Secrets.Issuer(r.Policy),
	}
	if r.KeepsAdmin { // No file has that password, so the commands log in with a key.
		if err := store.EnsureKey(); err != nil {
			return err
		}
	} else {
		password := []byte(rand.Text() + "\n")
		n.granted[pendingFile] = password
		n.granted[passwordFile] = password
	}
	err := n.Save()
	n.granted = nil
	if err == nil {
		err = errors.Join(store.WriteFiles(r.Policy, r.Secrets), store.WriteTheft(r.Policy))
	}
	if err != nil || r.WasOpen { // Then its first start revokes what anyone could have stored.
		return err
	}
	return n.writeJSON(runningFile, run{})
}
