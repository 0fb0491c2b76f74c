package cluster

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"
	"iter"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SCRAM mechanisms, as numbered in the Kafka protocol.
const (
	ScramSHA256 int8 = 1
	ScramSHA512 int8 = 2
)

// The valid range of iteration counts for both mechanisms.
const (
	minScramIterations = 4096
	maxScramIterations = 16384
)

// ScramCredential holds the values that verify a password but do not suffice to log in (RFC 5802).
// It is immutable.
type ScramCredential struct {
	Salt, StoredKey, ServerKey []byte
	Iterations                 int32
}

// ScramUser is a user with their credentials. It is immutable.
type ScramUser struct {
	Name        string
	Credentials map[int8]ScramCredential // by mechanism; at least one
}

// ScramUser returns the user with the given name, or nil.
func (im *Image) ScramUser(name string) *ScramUser {
	return treeValue[*ScramUser](im.credentials, []byte(name))
}

// ScramUsers yields all users that have a credential, sorted by name.
func (im *Image) ScramUsers() iter.Seq[*ScramUser] {
	return treeValues[*ScramUser](im.credentials.Root())
}

// credentialRecord sets a user's credential for one mechanism; a nil credential removes it.
type credentialRecord struct {
	user       string
	mechanism  int8
	credential *ScramCredential
}

func (c credentialRecord) encode(w *writer) {
	key := keyCredential
	if c.credential == nil {
		key = keyRemoveCredential
	}
	w.plain(key, func() {
		w.Text(c.user)
		w.Byte(byte(c.mechanism))
		if c.credential != nil {
			w.Text(string(c.credential.Salt))
			w.Text(string(c.credential.StoredKey))
			w.Text(string(c.credential.ServerKey))
			w.Int32(c.credential.Iterations)
		}
	})
}

func (r *reader) credential() credentialRecord {
	return credentialRecord{r.Text(), int8(r.Byte()), &ScramCredential{
		Salt: []byte(r.Text()), StoredKey: []byte(r.Text()), ServerKey: []byte(r.Text()),
		Iterations: r.Int32(),
	}}
}

func (e *edit) replayCredential(rec credentialRecord) error {
	if rec.credential == nil {
		e.im.overlaps = e.im.overlaps.withoutMechanism(rec.user, rec.mechanism)
	} else {
		e.im.overlaps = e.im.overlaps.without(rec.user)
	}
	next := &ScramUser{Name: rec.user, Credentials: map[int8]ScramCredential{}}
	if v, ok := e.credentials.Get([]byte(rec.user)); ok {
		next.Credentials = maps.Clone(v.(*ScramUser).Credentials)
	}
	if rec.credential != nil {
		next.Credentials[rec.mechanism] = *rec.credential
		e.credentials.Insert([]byte(rec.user), next)
		return nil
	}
	if _, ok := next.Credentials[rec.mechanism]; !ok {
		return fmt.Errorf("%w: user %q has no credential for mechanism %d to remove",
			errCorrupt, rec.user, rec.mechanism)
	}
	delete(next.Credentials, rec.mechanism)
	if len(next.Credentials) == 0 {
		e.credentials.Delete([]byte(rec.user))
	} else {
		e.credentials.Insert([]byte(rec.user), next)
	}
	return nil
}

// AlterScramCredentials handles an AlterUserScramCredentials request.
func (c *Controller) AlterScramCredentials(
	ctx context.Context, req *kmsg.AlterUserSCRAMCredentialsRequest,
) *kmsg.AlterUserSCRAMCredentialsResponse {
	requested := parseCredentialRequest(req)
	as, err := proposeResult(ctx, c, func(d *decider) (credentialAlterations, []record) {
		return d.alterCredentials(requested)
	})
	if err != nil {
		for _, a := range requested {
			a.err = err
			as.add(a)
		}
	}
	return as.response(req)
}

// credentialAlteration is a requested change of one credential.
type credentialAlteration struct {
	user        string
	mechanism   int8
	credential  *ScramCredential // nil: delete
	err         error            // why the change is rejected
	emptySecret bool             // reported only if there is no other error
}

// parseCredentialRequest returns the alterations of req, validated as far as possible without the
// image. They do not alias the request's byte slices.
func parseCredentialRequest(req *kmsg.AlterUserSCRAMCredentialsRequest) []credentialAlteration {
	var as []credentialAlteration
	for _, d := range req.Deletions {
		as = append(as, credentialAlteration{
			user: d.Name, mechanism: d.Mechanism, err: checkUser(d.Name, d.Mechanism),
		})
	}
	for i := range req.Upsertions {
		u := &req.Upsertions[i]
		a := credentialAlteration{user: u.Name, mechanism: u.Mechanism, err: checkUpsertion(u)}
		if a.err == nil {
			a.credential = deriveCredential(u)
			a.emptySecret = len(u.SaltedPassword) == 0
		}
		as = append(as, a)
	}
	return as
}

func checkUser(name string, mechanism int8) error {
	switch {
	case name == "":
		return reject(kerr.UnacceptableCredential, "Username must not be empty")
	case mechanism != ScramSHA256 && mechanism != ScramSHA512:
		return reject(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	}
	return nil
}

func checkUpsertion(u *kmsg.AlterUserSCRAMCredentialsRequestUpsertion) error {
	if err := checkUser(u.Name, u.Mechanism); err != nil {
		return err
	}
	switch {
	case u.Iterations < minScramIterations:
		return reject(kerr.UnacceptableCredential, "Too few iterations")
	case u.Iterations > maxScramIterations:
		return reject(kerr.UnacceptableCredential, "Too many iterations")
	}
	return nil
}

// credentialAlterations holds one alteration per user.
type credentialAlterations struct {
	all    []credentialAlteration
	byUser map[string]int // user -> index in all
}

// add records an alteration. A second one for the same user is an error, and a user's first error
// is kept.
func (as *credentialAlterations) add(a credentialAlteration) {
	i, seen := as.byUser[a.user]
	switch {
	case !seen:
		if as.byUser == nil {
			as.byUser = map[string]int{}
		}
		as.byUser[a.user] = len(as.all)
		as.all = append(as.all, a)
	case as.all[i].err == nil:
		as.all[i].err = reject(kerr.DuplicateResource,
			"A user credential cannot be altered twice in the same request")
	}
}

// response lists the successes in request order, then the failures sorted by user.
func (as *credentialAlterations) response(
	req *kmsg.AlterUserSCRAMCredentialsRequest,
) *kmsg.AlterUserSCRAMCredentialsResponse {
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	add := func(user string, err error) {
		r := kmsg.AlterUserSCRAMCredentialsResponseResult{User: user}
		r.ErrorCode, r.ErrorMessage = codeAndMessage(err)
		resp.Results = append(resp.Results, r)
	}
	for _, a := range as.all {
		if a.err == nil {
			add(a.user, nil)
		}
	}
	for _, user := range slices.Sorted(maps.Keys(as.byUser)) {
		if err := as.all[as.byUser[user]].err; err != nil {
			add(user, err)
		}
	}
	return resp
}

// alterCredentials decides each user's alteration independently. A user's delegation tokens are
// removed with the last credential. Kafka keeps them, and not even a super user could expire them.
func (d *decider) alterCredentials(
	requested []credentialAlteration,
) (as credentialAlterations, records []record) {
	for _, a := range requested {
		if a.err == nil && a.credential == nil {
			if u := d.im.ScramUser(a.user); u == nil || u.Credentials[a.mechanism].Iterations == 0 {
				a.err = reject(kerr.ResourceNotFound,
					"Attempt to delete a user credential that does not exist")
			}
		}
		as.add(a)
	}
	deleted := map[string]bool{} // by principal
	for i := range as.all {
		a := &as.all[i]
		if a.err == nil && a.emptySecret {
			a.err = reject(kerr.UnacceptableCredential, "Salted password must not be empty")
		}
		if a.err == nil {
			records = append(records, credentialRecord{a.user, a.mechanism, a.credential})
			deleted[userType+":"+a.user] = a.credential == nil &&
				len(d.im.ScramUser(a.user).Credentials) == 1
		}
	}
	for t := range d.im.DelegationTokens() {
		if deleted[t.Owner] {
			records = append(records, removeTokenRecord{t.ID})
		}
	}
	return as, records
}

// deriveCredential derives the stored key and the server key. The salted password is not retained.
func deriveCredential(u *kmsg.AlterUserSCRAMCredentialsRequestUpsertion) *ScramCredential {
	algorithm := scramHash(u.Mechanism)
	stored := algorithm()
	stored.Write(hmacSum(algorithm, u.SaltedPassword, "Client Key"))
	return &ScramCredential{
		Salt:       slices.Clone(u.Salt),
		StoredKey:  stored.Sum(nil),
		ServerKey:  hmacSum(algorithm, u.SaltedPassword, "Server Key"),
		Iterations: u.Iterations,
	}
}

func scramHash(mechanism int8) func() hash.Hash {
	if mechanism == ScramSHA512 {
		return sha512.New
	}
	return sha256.New
}

func hmacSum(algorithm func() hash.Hash, key []byte, text string) []byte {
	h := hmac.New(algorithm, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}
