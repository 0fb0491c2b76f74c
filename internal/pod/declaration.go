package pod

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"oncelog/internal/kubernetes"
	"oncelog/internal/prose"
)

// A Declaration is what a release wants the cluster to have.
type Declaration struct {
	Runs []Run
	// Env has the variables with the passwords that the files name.
	Env     []string `json:"-"`
	Secrets int      `json:"-"` // how many were read
	// Digest changes with any of these.
	Digest string `json:"-"`
	// The caller sets SuperUsers to those of the pod's settings.
	SuperUsers []string `json:"-"`
	// The caller sets OwnsMetrics unless the password for metrics is in existingSecret.
	OwnsMetrics bool `json:"-"`

	missing map[string]string // where the passwords that Env lacks should be, by variable
	kept    map[string][]byte // their hashes; see WithoutMissing
}

// A Run is one run of "oncelog apply".
type Run struct {
	ID    string // changes only with the values that the user has declared for it
	File  json.RawMessage
	Prune bool
	// Removed has the declared users that File leaves out, because an operator has removed them.
	Removed []string `json:"-"`
	// Since is the file for the flag --since, or nil.
	Since []byte `json:"-"`
	// Revoked limits the run to pruning these former super users.
	Revoked []string `json:"-"`
}

// ErrNoPassword is the error for a secret or a key that does not exist.
var ErrNoPassword = errors.New("a password is missing")

// Missing returns ErrNoPassword unless all passwords have been read.
func (d Declaration) Missing() error {
	if len(d.missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrNoPassword, prose.Abridge(slices.Sorted(maps.Values(d.missing))))
}

// WithoutMissing returns a declaration that leaves the users with missing passwords as they are. So
// one deleted secret does not hold up the revocations of others. It fails unless the cluster has
// got the last password that the record has for each of those users.
func (d Declaration) WithoutMissing(last Applied) (Declaration, error) {
	d.kept = map[string][]byte{}
	for variable := range d.missing {
		if last.Passwords[variable] == nil {
			return d, fmt.Errorf("nothing is applied, because %w", d.Missing())
		}
		d.kept[variable] = last.Passwords[variable]
	}
	return d, nil
}

// WithPasswordsOf returns a declaration with the missing passwords that an earlier one has. A later
// rotation can then be rolled back.
func (d Declaration) WithPasswordsOf(earlier Declaration) Declaration {
	d.kept = maps.Clone(d.kept)
	for variable, password := range earlier.passwords() {
		if d.kept[variable] != nil {
			d.Env = append(slices.Clip(d.Env), variable+"="+password)
			delete(d.kept, variable)
		}
	}
	return d
}

// ReadDeclaration returns the declaration in a ConfigMap, if it has the digest of a [Release].
// Kubernetes may refuse either object of a release, and accept the other.
func ReadDeclaration(
	ctx context.Context, api *kubernetes.Client, name, digest string,
) (d Declaration, _ error) {
	var object struct{ Data map[string]string }
	if err := api.Get(ctx, kubernetes.ConfigMap(name), &object); err != nil {
		return d, err
	}
	text := []byte(object.Data["declaration"])
	if fmt.Sprintf("%x", sha256.Sum256(text)) != digest {
		return d, fmt.Errorf("the ConfigMap %s is of another release than the StatefulSet: "+
			"complete the upgrade, or roll it back", name)
	}
	var sources struct {
		Passwords map[string]struct{ Name, Key string } // by variable
	}
	if err := errors.Join(json.Unmarshal(text, &d), json.Unmarshal(text, &sources)); err != nil {
		return d, err
	}
	for i := range d.Runs { // An earlier chart names none.
		d.Runs[i].ID = cmp.Or(d.Runs[i].ID, fmt.Sprint(digest, i))
	}
	// The digest is stored, so it has the versions of the secrets instead of their passwords.
	sum := sha256.New()
	sum.Write(text)
	type secret struct {
		Metadata metadata
		Data     Values
	}
	secrets := map[string]*secret{}
	d.missing = map[string]string{}
	for _, variable := range slices.Sorted(maps.Keys(sources.Passwords)) {
		from := sources.Passwords[variable]
		if secrets[from.Name] == nil {
			s := new(secret)
			err := api.Get(ctx, kubernetes.Secret(from.Name), s)
			if err != nil && !errors.Is(err, kubernetes.ErrNotFound) {
				return d, err
			}
			secrets[from.Name] = s
			fmt.Fprintf(sum, " %s %s", s.Metadata.UID, s.Metadata.ResourceVersion)
		}
		password := secrets[from.Name].Data[from.Key]
		if len(password) == 0 {
			d.missing[variable] = fmt.Sprintf("the key %s of the secret %s", from.Key, from.Name)
			continue
		}
		d.Env = append(d.Env, variable+"="+string(password))
	}
	d.Secrets = len(secrets)
	d.Digest = fmt.Sprintf("%x", sum.Sum(nil))
	return d, nil
}
