package pod

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"strings"
)

// hashIterations is the least that SCRAM allows. The volume has such hashes of the same passwords.
const hashIterations = 4096

// Applied is pod 0's record of the last declaration, which it keeps on its volume. The zero value
// means that the pod knows nothing about earlier declarations.
type Applied struct {
	Release   string            `json:"release,omitempty"` // see Release.Declared
	Digest    string            `json:"digest,omitempty"`  // see Declaration
	Salt      string            `json:"salt,omitempty"`
	Passwords map[string][]byte `json:"passwords,omitempty"` // the hashes, by variable
}

// Record returns the record for d, which is the declaration of a release.
func (d Declaration) Record(release string) Applied {
	salt := rand.Text()
	return Applied{release, d.Digest, salt, d.hashPasswords(salt)}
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
// record. So the other passwords stay as an operator has set them. It creates no user: users has
// those that exist.
func (d Declaration) NewPasswords(last Applied, users []string) (runs []Run) {
	hashes := d.hashPasswords(last.Salt)
	for _, run := range d.Runs {
		var file struct {
			Users map[string]map[string]string `json:"users"`
		}
		_ = json.Unmarshal(run.File, &file) // The release has been applied, so its file is valid.
		for name, user := range file.Users {
			variable := user["passwordEnv"]
			if bytes.Equal(hashes[variable], last.Passwords[variable]) ||
				!slices.Contains(users, name) {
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
