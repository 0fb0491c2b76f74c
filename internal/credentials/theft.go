package credentials

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"oncelog/cluster"
)

// A theft is what a revocation has marked in a policy. A restored node has no record, so it keeps
// the marks in theftFile.
type theft struct {
	Authorities []string `json:"authorities,omitempty"` // by secretID
	Keys        [][]byte `json:"keys,omitempty"`        // see cluster.Security.StolenKeys
}

func isStolen(policy *cluster.Security, bucketKey []byte) bool {
	return slices.ContainsFunc(policy.StolenKeys,
		func(key []byte) bool { return bytes.Equal(key, bucketKey) })
}

// readTheft marks a policy that is read from the files.
func (s *Store) readTheft(policy *cluster.Security) error {
	data, err := s.read(s.path(theftFile))
	if data == nil {
		return err
	}
	var t theft
	if err := json.Unmarshal(data, &t); err != nil {
		return fmt.Errorf("%s is unusable (%w)", s.path(theftFile), err)
	}
	policy.StolenKeys = t.Keys
	for i := range policy.Authorities {
		a := &policy.Authorities[i]
		a.Stolen = slices.Contains(t.Authorities, secretID(a))
	}
	return nil
}

// WriteTheft stores the marks of a policy, if it has any.
func (s *Store) WriteTheft(policy *cluster.Security) error {
	t := theft{Keys: policy.StolenKeys}
	for _, a := range policy.Authorities {
		if a.Stolen {
			t.Authorities = append(t.Authorities, secretID(&a))
		}
	}
	if t.Keys == nil && t.Authorities == nil {
		return nil
	}
	data, _ := json.Marshal(t) // Every field can be encoded.
	return s.write(s.path(theftFile), append(data, '\n'), secret)
}
