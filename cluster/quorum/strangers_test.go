package quorum

import "testing"

func TestOnlyANodeWithoutKeysTakesAProof(t *testing.T) {
	member := func(secret string, keyless bool) *Member {
		m := new(Member)
		m.opts.Secrets = func() [][]byte { return [][]byte{[]byte(secret)} }
		m.opts.Keyless = func() bool { return keyless }
		return m
	}
	h := &hello{From: status{Applied: entryID{Position: Position{3, 40}}}}
	h.Proofs = member("shared", false).proofsOf(h.From.Applied)
	if !member("shared", true).isProven(h) {
		t.Error("an earlier disk of the cluster rejects the proof")
	}
	if member("shared", false).isProven(h) || member("another", true).isProven(h) {
		t.Error("a node with keys, or one of another cluster, takes the proof")
	}
	h.From.Applied.Index++
	if member("shared", true).isProven(h) {
		t.Error("the proof serves for another entry")
	}
}
