package groupcoordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/coordinator"
	"oncelog/internal/flex"
)

// opaqueGroup is a group of a protocol that is not served. It only reserves the id.
type opaqueGroup struct{ kind kind }

func (opaqueGroup) replay(int16, string, *flex.Reader)   {}
func (opaqueGroup) recover(time.Time)                    {}
func (opaqueGroup) timers() []*timer                     { return nil }
func (opaqueGroup) empty() bool                          { return false }
func (opaqueGroup) stateName() string                    { return "Unknown" }
func (opaqueGroup) subscribedTo(string) bool             { return true }
func (opaqueGroup) checkFetch(string, int32) *kerr.Error { return nil }
func (opaqueGroup) tombstones() []coordinator.KeyValue   { return nil }

func (opaqueGroup) checkCommit(committer) (commitFence, *kerr.Error) {
	return nil, kerr.UnknownMemberID
}
