package bucket

import (
	"fmt"
	"strings"
	"testing"
)

func TestBucketOfAPodNeedsALastingVolume(t *testing.T) {
	const table = `1 0 0:1 / / ro - overlay overlay rw
2 1 8:1 / /var/lib/oncelog rw - ext4 /dev/sda rw
3 1 8:2 /pods/1/volumes/kubernetes.io~empty-dir/b /empty rw - ext4 /dev/sdb rw
4 1 0:2 / /memory rw - tmpfs tmpfs rw
5 1 0:3 / /shared\040disk rw shared:1 - nfs4 server:/ rw
6 2 0:3 / /var/lib/oncelog/mounted rw - nfs4 server:/ rw
`
	const own = "/var/lib/oncelog/data"
	for dir, want := range map[string]string{
		"/empty/b": "this pod", "/memory": "this pod", "/shared disk2": "this pod",
		"/var/lib/oncelog/b": "node's data",
		"/shared disk/b":     "<nil>", "/var/lib/oncelog/mounted": "<nil>",
	} {
		if got := fmt.Sprint(checkMounts(table, dir, own)); !strings.Contains(got, want) {
			t.Errorf("%s: %s", dir, got)
		}
	}
	if err := checkMounts(table, "/var/lib/oncelog/b", ""); err != nil {
		t.Errorf("a bucket that the node has already: %v", err)
	}
}
