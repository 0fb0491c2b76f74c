package explain

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// watch is like pass, but the node also records its history. It calls check after each sample.
func (s *scenario) watch(d time.Duration, check func(), steps ...func()) {
	for range d / report.HistoryInterval {
		s.pass(report.HistoryInterval, steps...)
		s.admin.Sample(s.Context())
		check()
	}
}

func TestGrowingLagIsExplained(t *testing.T) {
	for _, kind := range groupTypes {
		perform(t, []scene{{string(kind), "", func(s *scenario) {
			c := s.member(kind, "app")
			c.poll()
			s.watch(6*time.Minute, func() {}, func() {
				s.write(1)
				s.write(1)
			}, c.work)
			s.expect(Group, "g", Warning, lagGrows, "in orders grows by about 20 offsets a minute",
				" min old")
			e, _ := s.explain(s.admin, Group, "g")
			patient, err := Explain(s.Context(), s.admin, Group, "g", Options{Patience: time.Hour})
			if !strings.Contains(e.Summary, "is falling behind") || patient.Verdict != Healthy {
				s.Error(e.Summary, patient, err)
			}
			s.watch(2*time.Minute, func() {}, c.work)
			s.healthy(Group, "g", "80 records behind")
		}}})
	}
}

func TestHealthyConsumerDoesNotFallBehind(t *testing.T) {
	never := func(s *scenario) func() {
		return func() {
			e, err := Explain(s.Context(), s.admin, Group, "g", Options{})
			if err != nil || strings.Contains(e.Summary, "falling behind") {
				s.Fatal(e, err)
			}
		}
	}
	perform(t, []scene{{"bursts", "", func(s *scenario) {
		c := s.member(classic, "app")
		for _, burst := range []int{40, 70, 100} {
			s.write(burst)
			s.watch(time.Duration(burst)*3*time.Second, never(s), c.work)
		}
	}}, {"long transactions", "", func(s *scenario) {
		c := s.member(classic, "app")
		w := surveytest.NewWriter(s, s.admin, "tx")
		c.isolation = 1
		s.watch(6*time.Minute, never(s), c.poll, func() { w.Write(orders, 5) })
	}}, {"aborted transactions", "", func(s *scenario) {
		c := s.member(classic, "app")
		w := surveytest.NewWriter(s, s.admin, "tx")
		c.isolation = 1
		s.watch(6*time.Minute, never(s), c.poll, func() {
			w.Write(orders, 5)
			s.must(w.Abort())
		})
		w.Write(orders, 1)
		s.must(w.Commit())
		never(s)()
	}}})
}

// Each group has another coordinator, and reads a partition that some other node leads.
func TestGrowingLagIsExplainedOnThreeNodes(t *testing.T) {
	c := surveytest.StartThree(t)
	surveytest.NewTopics(t, c, 1, orders.Topic)
	w := surveytest.NewWriter(t, c, "")
	groups := []string{"a", "b", "c"}
	w.Age = 5 * time.Minute
	for i := range int64(16) {
		w.Write(orders, 10)
		for _, group := range groups {
			surveytest.Commit(t, c, group, orders, i+1)
		}
		c.Sample(t.Context())
	}
	coordinators := map[int32]bool{}
	client := c.OverSockets(t)
	for _, group := range groups {
		node, _ := survey.CoordinatorOf(t.Context(), c, survey.GroupCoordinator, group)
		coordinators[node] = true
		surveytest.Until(t, func(ctx context.Context) error {
			f, err := gather(ctx, client, Group, group, Options{Patience: DefaultPatience})
			if err != nil {
				return err
			}
			f.group.Members = make([]survey.Member, 1) // the test commits without joining
			if len(fallingBehind(f)) == 0 {
				return fmt.Errorf("%s: %+v", group, f.group.Progress)
			}
			return nil
		})
	}
	if len(coordinators) < 2 {
		t.Error("one node coordinates all groups")
	}
}
