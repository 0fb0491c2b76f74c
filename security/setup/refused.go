package setup

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"oncelog/internal/enroll"
	"oncelog/internal/refusal"
	"oncelog/internal/vfs"
)

// digestPrefix marks a recall secret that is the digest of the first authority's key. A snapshot of
// v0.5.0 has no other secret, and the cluster may replace that authority.
const digestPrefix = "sha256:"

// ensureRecallSecret gives a node the secret that its snapshots will share with its cluster.
func (n *Node) ensureRecallSecret() error {
	if n.exists(recallFile) || n.exists(recordFile) {
		return nil
	}
	if digest := n.recallSecret(caKeyFile); digest != nil {
		return n.write(recallFile, fmt.Appendf(nil, "%s%x\n", digestPrefix, digest), secret)
	}
	if n.clustered { // Its nodes would each have another.
		return nil
	}
	return n.write(recallFile, []byte(rand.Text()+"\n"), secret)
}

// recallSecret returns the secret that a file yields, or nil.
func (n *Node) recallSecret(name string) []byte {
	data, err := n.read(name)
	text := strings.TrimSpace(string(data))
	if err != nil || len(text) < MinSecretLen {
		return nil
	}
	if encoded, isDigest := strings.CutPrefix(text, digestPrefix); isDigest {
		if digest, err := hex.DecodeString(encoded); err == nil && len(digest) == sha256.Size {
			return digest
		}
	}
	sum := sha256.Sum256([]byte("oncelog recall " + text))
	return sum[:]
}

// SharedSecrets implements server.Options.SharedSecrets. The authority's key serves for a snapshot
// of an earlier release, which has no secret of its own. A password would not do, because whoever
// gets a proof could guess it.
func (n *Node) SharedSecrets() (secrets [][]byte) {
	for _, name := range []string{recallFile, caKeyFile} {
		if found := n.recallSecret(name); found != nil {
			secrets = append(secrets, found)
		}
	}
	return secrets
}

func (n *Node) refused() bool { return refusal.Read(n.fsys, n.home) != nil }

// CheckRefused returns why the node must not start from its directory, or nil. That is a stored
// refusal, or the policy of a member on a node that would begin as an empty single one.
func (n *Node) CheckRefused() error {
	if err := refusal.Check(n.fsys, n.home); err != nil {
		return err
	}
	if n.clustered || !n.saved || !n.isOfCluster() || n.hasMetadata() {
		return nil
	}
	return fmt.Errorf(`%s belongs to a node of a cluster, but %s has no metadata: bring that `+
		`node's disk back, or get a token with "oncelog invite" on another node and run `+
		`"oncelog join TOKEN --replace ID" here; to run alone on purpose, remove %[1]s`,
		n.Dir, n.home)
}

func (n *Node) hasMetadata() bool {
	return n.exists(filepath.Join(n.home, "raft", "metadata.db"))
}

// Displaced returns the member of the token's cluster in whose place the node ran alone before it
// was refused, or -1.
func (n *Node) Displaced(t *enroll.Token) int32 {
	if r := refusal.Read(n.fsys, n.home); r != nil && r.RanAlone && t.IsFor(r.ClusterID) {
		return r.NodeID
	}
	return -1
}

// asEmpty returns a refused node without what its directory says about it.
func (n *Node) asEmpty(o *JoinOptions) (*Node, error) {
	if n.Running() {
		return nil, fmt.Errorf("log directory %s is in use: %w", n.logDir, vfs.ErrLocked)
	}
	for _, name := range []string{o.Cert, o.Key} {
		if name != "" && refusal.Contains(n.Dir, name) {
			return nil, fmt.Errorf("join sets %s aside: copy %s to another directory", n.Dir, name)
		}
	}
	empty := &Node{fsys: n.fsys, options: n.options, ignoresPolicy: true, ignoresMember: true}
	return empty.load(nil)
}

// setAside moves the contents of a refused node's directories, except for the files that the user
// has named.
func (n *Node) setAside(o *JoinOptions) ([]string, error) {
	if !n.refused() { // No crash may leave a part of a node that starts.
		reason := errors.New(`its contents were being set aside: run "oncelog join" or "oncelog ` +
			`restore" again`)
		if err := refusal.Write(n.fsys, n.home, &refusal.Error{Reason: reason}); err != nil {
			return nil, err
		}
	}
	dirs, err := absolute(n.Config.LogDirs()...)
	if err != nil {
		return nil, err
	}
	named := []string{o.Cert, o.Key, n.options.File}
	for _, variable := range n.options.Env {
		if file, ok := strings.CutPrefix(variable, "ONCELOG_CONFIG="); ok {
			named = append(named, file)
		}
	}
	keep, err := absolute(named...)
	if err != nil {
		return nil, err
	}
	return refusal.SetAside(n.fsys, n.home, dirs, keep)
}

// MakeEmpty moves the contents of a stopped node's directories aside, and returns where to.
func (n *Node) MakeEmpty() ([]string, error) {
	asides, err := n.setAside(new(JoinOptions))
	if err != nil {
		return nil, err
	}
	return asides, refusal.Lift(n.fsys, n.home)
}

// absolute leaves out empty names.
func absolute(names ...string) (paths []string, err error) {
	for _, name := range names {
		if name == "" {
			continue
		}
		path, err := filepath.Abs(name)
		if err != nil {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}
