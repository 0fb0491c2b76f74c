package pod

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"strings"
)

// hashIterations is the least that SCRAM allows. The volume has such hashes of the same passwords.
const hashIterations = 4096

// Applied is pod 0's record of the last declaration, which it keeps on its volume. The zero value
// means that the pod knows nothing about earlier declarations.
type Applied struct {
	// Release is Release.Declared. It is empty while another declaration is applied in part.
	Release string `json:"release,omitempty"`
	Digest  string `json:"digest,omitempty"` // see Declaration
	// File is that of the last run. Only a value that differs from it may delete records.
	File      json.RawMessage   `json:"file,omitempty"`
	Salt      string            `json:"salt,omitempty"`
	Passwords map[string][]byte `json:"passwords,omitempty"` // the hashes, by variable
}

// NothingApplied is the record of a cluster that is known to have had no declaration.
func NothingApplied() Applied { return Applied{File: json.RawMessage("{}")} }

// Record returns the record for d, which is the declaration of a release.
func (d Declaration) Record(release string) Applied {
	a := NothingApplied()
	a.Release = release
	a.Digest = d.Digest
	if len(d.Runs) > 0 {
		a.File = d.Runs[len(d.Runs)-1].File
	}
	a.Salt = rand.Text()
	a.Passwords = d.hashPasswords(a.Salt)
	return a
}

func (d Declaration) hashPasswords(salt string) map[string][]byte {
	hashes := map[string][]byte{}
	for _, assignment := range d.Env {
		variable, password, _ := strings.Cut(assignment, "=")
		// The key's length is valid.
		hashes[variable], _ = pbkdf2.Key(sha256.New, password, []byte(salt+variable),
			hashIterations, sha256.Size)
	}
	return hashes
}

// NewPasswords returns the runs that set the passwords whose secrets have other values than in a
// record. The passwords that an operator has replaced or removed since stay as they are.
func (d Declaration) NewPasswords(last Applied) (runs []Run) {
	hashes := d.hashPasswords(last.Salt)
	for _, run := range d.Runs {
		var file struct {
			Users map[string]map[string]string `json:"users"`
		}
		_ = json.Unmarshal(run.File, &file) // The release has been applied, so its file is valid.
		for name, user := range file.Users {
			if variable := user["passwordEnv"]; bytes.Equal(hashes[variable],
				last.Passwords[variable]) {
				delete(file.Users, name)
			}
		}
		if len(file.Users) > 0 {
			text, _ := json.Marshal(file) // It has just been decoded.
			runs = append(runs, Run{File: text})
		}
	}
	return runs
}
