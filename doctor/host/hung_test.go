package host

import (
	"strings"
	"testing"
	"testing/synctest"

	"oncelog/config"
	"oncelog/internal/vfs"
)

func TestProbeReportsADiskThatHangs(t *testing.T) {
	cfg, _, err := config.Load(config.LoadOptions{Set: []string{"log.dirs=/data"}})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		healed := make(chan struct{})
		defer close(healed)
		p := &Prober{FS: vfs.Inject(vfs.NewMem(), func(vfs.Op) error {
			<-healed
			return nil
		})}
		for range 2 {
			if dirs := p.probe(cfg); len(dirs) != 1 ||
				!strings.Contains(dirs[0].Error, "does not answer") {
				t.Errorf("%+v", dirs)
			}
		}
	})
}
