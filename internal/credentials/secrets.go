package credentials

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/cluster"
	"oncelog/internal/nodekey"
	"oncelog/security/tlsconfig"
)

// Plaintexts has the contents of the files with secrets, by secretID.
type Plaintexts map[string][]byte

// secretID is that of the certificate, and "" for cluster.Security.Recall.
func secretID(s *cluster.Secret) string {
	block, _ := pem.Decode(s.Certificate)
	if block == nil {
		return ""
	}
	return nodekey.ID(block.Bytes)
}

// CertificateOf returns the certificate of an authority, or nil if that is malformed.
func CertificateOf(authority *cluster.Secret) *x509.Certificate {
	certs, _ := tlsconfig.ParseTrusted(authority.Certificate) // The caller checks for nil.
	if len(certs) == 0 {
		return nil
	}
	return certs[0]
}

func (s *Store) authorityFiles() (names []string, err error) {
	entries, err := s.FS.ReadDir(s.Dir)
	for _, e := range entries {
		id, isOther := strings.CutPrefix(strings.TrimSuffix(e.Name(), ".key"), "ca.")
		if e.Name() == IssuerFile || isOther && e.Name() == otherFile(id) && isID(id) {
			names = append(names, s.path(e.Name()))
		}
	}
	return names, unlessMissing(err)
}

func isID(text string) bool {
	return len(text) == 16 && strings.Trim(text, "0123456789abcdef") == ""
}

func otherFile(id string) string { return "ca." + id + ".key" }

// readSecrets returns the secrets in the node's files, and the id of the one in IssuerFile. It
// skips a file that holds no key, which the record or an operator then replaces.
func (s *Store) readSecrets() (known Plaintexts, issuer string, err error) {
	known = Plaintexts{}
	names, err := s.authorityFiles()
	for _, name := range names {
		data, readErr := s.read(name)
		err = errors.Join(err, readErr)
		id, parseErr := tlsconfig.ParseIdentity(data)
		if parseErr != nil {
			continue
		}
		known[nodekey.ID(id.Certificate.Leaf.Raw)] = data
		if filepath.Base(name) == IssuerFile {
			issuer = nodekey.ID(id.Certificate.Leaf.Raw)
		}
	}
	recall, readErr := s.read(s.path(RecallFile))
	if len(recall) > 0 {
		known[""] = recall
	}
	return known, issuer, errors.Join(err, readErr)
}

// FromFiles returns the policy that the node's files describe, without any copies of its secrets.
func (s *Store) FromFiles() (*cluster.Security, error) {
	known, issuer, err := s.readSecrets()
	trusted, trustErr := s.read(s.path(TrustFile))
	recipient, recoveryErr := s.read(s.path(recoveryFile))
	if err := errors.Join(err, trustErr, recoveryErr); err != nil {
		return nil, err
	}
	record := new(cluster.Security)
	if block, _ := pem.Decode(recipient); block != nil {
		record.RecoveryKey = block.Bytes
	}
	certs, err := tlsconfig.ParseTrusted(trusted)
	if err != nil && trusted != nil {
		return nil, fmt.Errorf("%s: %w", s.path(TrustFile), err)
	}
	for _, c := range certs {
		id := nodekey.ID(c.Raw)
		if known[id] != nil || record.Authorities == nil { // Any other one is part of a chain.
			record.Authorities = append(record.Authorities, cluster.Secret{})
		}
		last := len(record.Authorities) - 1
		record.Authorities[last].Certificate = append(record.Authorities[last].Certificate,
			pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
		if id == issuer {
			record.Issuer = last
		}
	}
	return record, s.readTheft(record)
}

// EnsureAuthority creates the first authority of a node without a record. It makes the clients'
// file name the one in IssuerFile, which an operator may have replaced.
func (s *Store) EnsureAuthority() error {
	if s.Record() != nil {
		return nil
	}
	if !s.exists(s.path(TrustFile)) && !s.exists(s.path(IssuerFile)) {
		_, plain, err := NewAuthority()
		if err == nil {
			err = s.write(s.path(IssuerFile), plain, secret)
		}
		if err != nil {
			return err
		}
	}
	plain, err := s.read(s.path(IssuerFile))
	if plain == nil {
		return err
	}
	issuer, err := tlsconfig.ParseIdentity(plain)
	if err != nil {
		return fmt.Errorf("%s: %w", s.path(IssuerFile), err)
	}
	trusted, err := s.read(s.path(TrustFile))
	certs, _ := tlsconfig.ParseTrusted(trusted) // A damaged file is replaced.
	if err != nil || slices.ContainsFunc(certs, issuer.Certificate.Leaf.Equal) {
		return err
	}
	return s.write(s.path(TrustFile), issuer.CertPEM(), public)
}

// Policy returns the record, or else the policy in the files.
func (s *Store) Policy() (*cluster.Security, error) {
	if record := s.Record(); record != nil {
		return record, nil
	}
	return s.FromFiles()
}

// Secrets returns the secrets of a policy that the node has in its files, or can open.
func (s *Store) Secrets(policy *cluster.Security) (Plaintexts, error) {
	known, _, err := s.readSecrets()
	if key := s.Key(); key != nil {
		known.Open(policy, key.Opener())
	}
	return known, err
}

// Open adds the secrets of a policy that have a copy for an opener.
func (p Plaintexts) Open(policy *cluster.Security, o nodekey.Opener) {
	for _, secret := range policy.Secrets() {
		sealed := secret.Copies[nodekey.ID(o.Recipient())]
		if plain, err := o.Open(sealed); err == nil {
			p[secretID(secret)] = plain
		}
	}
}

// HasIssuer reports whether p has the key of the authority that signs.
func (p Plaintexts) HasIssuer(policy *cluster.Security) bool { return p.Issuer(policy) != nil }

// Issuer returns the contents of IssuerFile, or nil.
func (p Plaintexts) Issuer(policy *cluster.Security) []byte {
	if len(policy.Authorities) == 0 {
		return nil
	}
	return p[secretID(&policy.Authorities[policy.Issuer])]
}

// Trusted returns the contents of TrustFile.
func Trusted(policy *cluster.Security) (text []byte) {
	for _, a := range policy.Authorities {
		text = append(text, a.Certificate...)
	}
	return text
}

// WriteFiles makes the node's files describe a policy with the given secrets, and removes the
// others. Each key is in some file at every moment.
func (s *Store) WriteFiles(policy *cluster.Security, secrets Plaintexts) error {
	if len(policy.Authorities) == 0 {
		return s.writeOthers(policy, secrets)
	}
	existing, err := s.authorityFiles()
	if err != nil {
		return err
	}
	var wanted []string
	// The former issuer gets its own file before the new one takes its place.
	for _, i := range []int{1 - policy.Issuer, policy.Issuer} {
		if i >= len(policy.Authorities) {
			continue
		}
		id := secretID(&policy.Authorities[i])
		name := s.path(otherFile(id))
		if i == policy.Issuer {
			name = s.path(IssuerFile)
		}
		if secrets[id] == nil {
			continue
		}
		wanted = append(wanted, name)
		if err := s.write(name, secrets[id], secret); err != nil {
			return err
		}
	}
	err = s.write(s.path(TrustFile), Trusted(policy), public)
	for _, name := range existing {
		if err == nil && !slices.Contains(wanted, name) {
			err = s.remove(name)
		}
	}
	return errors.Join(err, s.writeOthers(policy, secrets))
}

func (s *Store) writeOthers(policy *cluster.Security, secrets Plaintexts) (err error) {
	if secrets[""] != nil {
		err = s.write(s.path(RecallFile), secrets[""], secret)
	}
	if policy.RecoveryKey != nil && s.Record() == nil {
		block := &pem.Block{Type: "RECOVERY RECIPIENT", Bytes: policy.RecoveryKey}
		err = errors.Join(err, s.write(s.path(recoveryFile), pem.EncodeToMemory(block), public))
	}
	return err
}

// seal gives a secret a copy for each recipient that lacks one. It must be a clone's.
func seal(secret *cluster.Secret, plain []byte, recipients ...[]byte) {
	for _, recipient := range recipients {
		id := nodekey.ID(recipient)
		if recipient == nil || secret.Copies[id] != nil {
			continue
		}
		sealed, err := nodekey.Seal(recipient, plain)
		if err != nil { // A malformed recipient must not keep the others from their copies.
			continue
		}
		if secret.Copies == nil {
			secret.Copies = map[string][]byte{}
		}
		secret.Copies[id] = sealed
	}
}

// hasCopy reports whether a secret has a copy for any of the recipients.
func hasCopy(secret *cluster.Secret, recipients ...[]byte) bool {
	return slices.ContainsFunc(recipients, func(recipient []byte) bool {
		return recipient != nil && secret.Copies[nodekey.ID(recipient)] != nil
	})
}

func recipientsOf(policy *cluster.Security, nodes ...int32) (recipients [][]byte) {
	for _, n := range policy.Nodes {
		for i := 0; i < len(n.Keys) && slices.Contains(nodes, n.ID); i++ {
			recipients = append(recipients, n.Keys[i].Recipient)
		}
	}
	return recipients
}

func indexOf(keys []cluster.NodeKey, key *nodekey.Key) int {
	return slices.IndexFunc(keys, func(k cluster.NodeKey) bool {
		return key != nil && bytes.Equal(k.Public, key.Public())
	})
}
