package mirror

import "testing"

func TestLimitOfAGroup(t *testing.T) {
	r := rewind{"orders": {{Start: 3, End: 30}, {Start: 3, End: 30, Stopped: true}}}
	for name, c := range map[string]struct {
		partition     int32
		commits       logBounds
		sampled, want int64
	}{
		"copied":                        {0, logBounds{}, 10, 30},
		"stopped":                       {1, logBounds{}, 10, 10},
		"stopped, and a later group":    {1, logBounds{}, 0, 3},
		"commits of another history":    {0, logBounds{Stopped: true}, 10, 10},
		"a partition that may be added": {2, logBounds{}, 10, 0},
	} {
		if got := r.limit("orders", c.partition, c.commits, c.sampled); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
