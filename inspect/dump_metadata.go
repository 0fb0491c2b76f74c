package inspect

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"oncelog/cluster"
	"oncelog/protocol"
)

// storeFile is the main file of a metadata directory.
const storeFile = "metadata.db"

// metadata prints what is readable in a stopped broker's metadata directory. It omits keys, salts
// and dynamic configs, which may be passwords.
func (d *dumper) metadata(dir string) error {
	im, err := cluster.ReadImage(dir)
	if err != nil {
		im, _, _ = cluster.Salvage(dir)
		if im == nil || im.Index == 0 {
			return err
		}
	}
	fmt.Fprintf(d.out, "cluster %s index: %d\n", im.ClusterID, im.Index)
	for t := range im.Topics() {
		fmt.Fprintf(d.out, "topic %s id: %s partitions: %d\n",
			t.Name, protocol.UUID(t.ID), len(t.Partitions))
	}
	bits := map[int8]int{cluster.ScramSHA256: 256, cluster.ScramSHA512: 512}
	for u := range im.ScramUsers() {
		for _, m := range slices.Sorted(maps.Keys(u.Credentials)) {
			fmt.Fprintf(d.out, "user %q SCRAM-SHA-%d iterations: %d\n",
				u.Name, bits[m], u.Credentials[m].Iterations)
		}
	}
	for a := range im.ACLs().All() {
		fmt.Fprintf(d.out, "acl %v\n", a)
	}
	for t := range im.DelegationTokens() {
		fmt.Fprintf(d.out, "token %s owner: %q requester: %q renewers: %q expiry: %d max: %d\n",
			t.ID, t.Owner, t.Requester, t.Renewers, t.ExpiryMillis, t.MaxMillis)
	}
	for q := range im.ClientQuotas() {
		for _, key := range slices.Sorted(maps.Keys(q.Limits)) {
			fmt.Fprintf(d.out, "quota %s %s: %.15g\n", formatEntity(q.Entity), key, q.Limits[key])
		}
	}
	return err
}

// formatEntity returns a text that identifies a quota entity.
func formatEntity(entity []cluster.QuotaPart) string {
	parts := make([]string, len(entity))
	for i, p := range entity {
		parts[i] = p.Type + "=<default>"
		if p.Name != nil {
			parts[i] = fmt.Sprintf("%s=%q", p.Type, *p.Name)
		}
	}
	return strings.Join(parts, ",")
}
