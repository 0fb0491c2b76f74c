package cluster

import (
	"crypto/pbkdf2"
	"crypto/sha512"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol/report"
)

// changeWithOverlap gives anna a password, and keeps her previous one for an hour.
func changeWithOverlap(t *testing.T, d *decider, password string) error {
	u := d.im.ScramUser("anna")
	c := u.Credentials[ScramSHA512]
	salted, err := pbkdf2.Key(sha512.New, password, c.Salt, int(c.Iterations), sha512.Size)
	noError(t, err)
	records, err := d.changePassword(u, report.PasswordChange{
		User: "anna", OverlapMillis: time.Hour.Milliseconds(),
		Salted: []report.Salted{
			{Mechanism: ScramSHA512, Salt: c.Salt, Iterations: c.Iterations, Password: salted},
		},
	})
	d.im = mustReplay(t, d.im, records...)
	return err
}

func TestOverlapKeepsOnePreviousPassword(t *testing.T) {
	first := NewScramCredential(ScramSHA512, "first", []byte("salt"))
	set := credentialRecord{"anna", ScramSHA512, &first}
	d := &decider{im: mustReplay(t, emptyImage(), set), now: time.Unix(1e9, 0)}
	want := func(current, previous string) {
		t.Helper()
		im, err := decodeSnapshot(encodeSnapshot(d.im))
		noError(t, err)
		o := im.Overlap("anna")
		if !im.ScramUser("anna").HasPassword(current) || o == nil ||
			!(&ScramUser{Credentials: o.Credentials}).HasPassword(previous) {
			t.Fatalf("the passwords are not %s and %s", current, previous)
		}
	}
	noError(t, changeWithOverlap(t, d, "second"))
	d.now = d.now.Add(time.Minute)
	noError(t, changeWithOverlap(t, d, "second"))
	if until := d.im.Overlap("anna").Until; !until.Equal(d.now.Add(time.Hour)) {
		t.Errorf("the same password has moved the end to %v", until)
	}
	want("second", "first")
	if err := changeWithOverlap(t, d, "third"); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("during an overlap: %v", err)
	}
	d.now = d.now.Add(time.Hour)
	noError(t, changeWithOverlap(t, d, "third"))
	want("third", "second")
	if o := mustReplay(t, d.im, set).Overlap("anna"); o != nil {
		t.Errorf("a change without an overlap leaves %+v", o)
	}
}

func TestOverlapOutlastsTheRemovalOfAnotherMechanism(t *testing.T) {
	both := map[int8]ScramCredential{ScramSHA256: {}, ScramSHA512: {}}
	im := mustReplay(t, emptyImage(), credentialRecord{"anna", ScramSHA256, new(ScramCredential)},
		credentialRecord{"anna", ScramSHA512, new(ScramCredential)},
		Overlap{User: "anna", Credentials: both}, credentialRecord{"anna", ScramSHA256, nil})
	if o := im.Overlap("anna"); o == nil || len(o.Credentials) != 1 {
		t.Errorf("with one mechanism: %+v", o)
	}
	im = mustReplay(t, im, credentialRecord{"anna", ScramSHA512, nil})
	if o := im.Overlap("anna"); o != nil {
		t.Errorf("without the user: %+v", o)
	}
}
