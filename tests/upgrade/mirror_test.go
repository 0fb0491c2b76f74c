package upgrade

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/brokertest"
)

func startMirror(t *testing.T, dir, source string) *site {
	home := t.TempDir()
	save(t, home, "source.properties", "bootstrap.servers="+source+"\n")
	return startSite(t, dir, "mirror.source.config="+filepath.Join(home, "source.properties"))
}

// awaitCut blocks until the mirror has a cut that is later than since, and describes its state.
func (s *site) awaitCut(since time.Time) string {
	var m report.Mirror
	testenv.Eventually(s.t, time.Minute, func() error {
		err := s.status("mirror", &m)
		if err != nil || !m.Cut.After(since) {
			return fmt.Errorf("no cut in %+v: %v", m, err)
		}
		return nil
	})
	return fmt.Sprintf("%s from %s: %d topics, %d partitions, cut at %s\n",
		m.Phase, m.Source, m.Topics, m.Partitions, m.Cut.UTC().Format(time.RFC3339Nano))
}

// recordMirror leaves a mirror that has copied everything, and whose source is gone.
func recordMirror(t *testing.T, dir string) {
	source := startSite(t, t.TempDir())
	source.fill(map[string]*string{})
	source.addUsers()
	save(t, dir, "content.txt", source.describe())
	filled := time.Now()
	s := startMirror(t, dir, source.Addr())
	s.awaitCut(filled)
	s.addUsers() // passwords are not copied
	// The cut may advance until the stop, so a second run reports the one that is stored.
	s.Stop()
	source.Stop()
	s.Restart()
	save(t, dir, "mirror.txt", s.awaitCut(filled))
	s.Stop()
}

func TestEarlierMirrorsCanBePromoted(t *testing.T) {
	t.Parallel()
	forEachSample(t, "mirror", func(t *testing.T, dir string) {
		s := startMirror(t, dir, brokertest.FreeAddr(t))
		compare(t, dir, "mirror.txt", s.awaitCut(time.Time{}))
		writer := s.client(kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
		err := writer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr()
		if !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Fatalf("a write before the promotion: %v", err)
		}
		s.run("mirror promote --force --yes", "Removed 0 later offsets", "aborted 1\\.")
		s.checkContent(dir)
		s.Stop()
		checkLogins(t, startLocked(t, dir))
	})
}
