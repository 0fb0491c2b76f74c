package logdir

import (
	"fmt"
	"testing"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// These markers are as v0.5.0 writes them.
func TestBootMarkersOfAnEarlierRelease(t *testing.T) {
	const (
		boot    = `{"bootId":"6f1d8c52-3b0e-4c57-9a41-0d2f7e5b8a13",`
		pending = "3kq3vPxTQxWcZ0mJb1uYdg"
	)
	id, _ := protocol.ParseUUID(pending)
	other := protocol.UUID{1}
	for _, c := range []struct {
		marker string
		latest Registration
		old    bool
	}{
		{boot + `"brokerEpoch":17}`, Registration{17, other}, false},
		{boot + `"brokerEpoch":17}`, Registration{42, other}, true},
		{boot + `"brokerEpoch":17,"pending":"` + pending + `"}`, Registration{42, id}, false},
		{boot + `"brokerEpoch":17,"pending":"` + pending + `"}`, Registration{42, other}, true},
		{boot + `"brokerEpoch":-1,"lost":true}`, Registration{42, other}, false},
		{boot, Registration{42, other}, false}, // torn
	} {
		disk := vfs.NewMem()
		padded := fmt.Appendf(nil, "%-127s\n", c.marker)
		if err := vfs.WriteFileAtomic(disk, BootFile, padded); err != nil {
			t.Fatal(err)
		}
		// Each start writes the marker again.
		for range 2 {
			i := ReadIntegrity(disk, ".", false, -1)
			if i.Epoch != -1 || i.Last.Precedes(c.latest) != c.old {
				t.Errorf("%s: %+v, and the latest is %+v", c.marker, i, c.latest)
			}
			if err := WriteIntegrity(disk, ".", i); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// An earlier release has registered at epoch 17, and left the marker from before the downgrade.
func TestUpgradeNeverUncoversAnOutdatedMarker(t *testing.T) {
	disk := vfs.NewMem()
	must(t, WriteBootMarker(disk, ".", 5))
	must(t, vfs.WriteFileAtomic(disk, BootFile, []byte(`{"brokerEpoch":17}`)))
	var crashed []*vfs.Mem
	fsys := vfs.Inject(disk, func(vfs.Op) error {
		crashed = append(crashed, disk.Clone(), disk.CrashClone(nil))
		return nil
	})
	must(t, WriteBootMarker(fsys, ".", 42))
	for step, disk := range crashed {
		if got := ReadBootMarker(disk, "."); got != 17 && got != 42 {
			t.Errorf("epoch %d after step %d", got, step)
		}
	}
	if got := ReadBootMarker(disk.CrashClone(nil), "."); got != 42 {
		t.Errorf("epoch %d after the upgrade", got)
	}
}
