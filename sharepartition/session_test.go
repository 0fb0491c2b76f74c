package sharepartition

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestFullHostEvictsFromTheLargestOwner(t *testing.T) {
	h := NewHost(Options{MaxSessions: 7})
	defer h.Close()
	opened := map[string][]*Session{}
	for _, user := range []string{"bob", "alice", "carol", "bob"} {
		for i := len(opened[user]); ; i++ {
			s, _, err := h.Begin(Visit{
				Group: user, Member: fmt.Sprint(i), Principal: user, Connection: t.Context(),
			})
			if errors.Is(err, kerr.ShareSessionLimitReached) {
				break
			}
			opened[user] = append(opened[user], s)
		}
	}
	live := map[string][]int{}
	for user, sessions := range opened {
		for i, s := range sessions {
			if !s.Ended() {
				live[user] = append(live[user], i)
			}
		}
	}
	if got := fmt.Sprint(live); got != "map[alice:[0 1] bob:[0 1 2] carol:[0 1]]" {
		t.Error(got)
	}
}
