package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	operator "oncelog/internal/admin"
	"oncelog/internal/admin/apply"
	"oncelog/internal/declare"
	"oncelog/survey"
)

const (
	declaredPrefix = "declared-"
	declaredTopics = 3
)

// A declarer applies changing files with --prune. It sees only the topics with declaredPrefix, like
// a user with rights for those.
type declarer struct {
	seen   map[[16]byte]string // the names of the topics that an image has had
	doomed map[[16]byte]bool   // the topics whose deletion a plan has shown
}

func newDeclarer() *declarer {
	return &declarer{seen: map[[16]byte]string{}, doomed: map[[16]byte]bool{}}
}

// declaredVia is like via, and hides the other topics.
func (s *sim) declaredVia(node int) survey.Cluster {
	return survey.ClusterFunc(func(
		_ context.Context, _ int32, req kmsg.Request,
	) (kmsg.Response, error) {
		resp, err := ask[kmsg.Response](s, node, req)
		if r, ok := resp.(*kmsg.MetadataResponse); ok {
			r.Topics = slices.DeleteFunc(r.Topics, func(t kmsg.MetadataResponseTopic) bool {
				return t.Topic == nil || !strings.HasPrefix(*t.Topic, declaredPrefix)
			})
		}
		return resp, err
	})
}

func (d *declarer) step(a admin, node int) error {
	before := d.look(a)
	file := a.newDeclaration()
	run := &apply.Run{
		Admin: operator.Over(a.declaredVia(node)), File: file,
		Options: declare.Options{Prune: true},
	}
	defer run.Admin.Close()
	plan, err := run.Prepare(a.ctx)
	if err != nil {
		return err
	}
	for _, c := range plan.Changes() {
		if c.Kind != declare.KindTopic || c.Action != declare.Remove {
			continue
		}
		d.doomed[c.TopicID] = file.Topics[c.Name].Line == 0
		if oneIn(a.rng, 3) {
			a.replaceTopic(node, c)
			d.look(a)
		}
	}
	if len(plan.Steps) > 0 {
		err = run.Execute(a.ctx, plan)
	}
	after := d.look(a)
	if err == nil && a.ctx.Err() == nil {
		a.checkApplied(file, before, after)
	}
	return err
}

func (a admin) newDeclaration() *declare.File {
	text := "topics:\n"
	for i := range declaredTopics {
		if i == 0 || !oneIn(a.rng, 3) {
			text += fmt.Sprintf("  %s%d: {partitions: 1, replicationFactor: %d}\n",
				declaredPrefix, i, a.replicas())
		}
	}
	file, err := declare.Decode([]byte(text))
	if err != nil {
		panic(err)
	}
	return file
}

// replaceTopic is another operator, who gives the name of a pruned topic to a new one after the
// plan.
func (a admin) replaceTopic(node int, c declare.Change) {
	err := failure(ask[*kmsg.DeleteTopicsResponse](a.sim, node, &kmsg.DeleteTopicsRequest{
		Version: 6, TimeoutMillis: 300,
		Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: c.TopicID}},
	}))
	if err == nil {
		_, err = a.create(node, c.Name)
	}
	a.trace.notef("%s is replaced: %v", c.Name, err)
}

// look returns the ids of the declared topics by name. Only a doomed topic may be gone.
func (d *declarer) look(a admin) map[string][16]byte {
	sleep(a.ctx, 50*time.Millisecond) // The newest image follows those of the nodes.
	im := a.image()
	for id, name := range d.seen {
		if im.TopicByID(id) == nil && !d.doomed[id] {
			a.failf("the topic %s (%x) is deleted, although no plan has shown that", name, id)
		}
	}
	ids := map[string][16]byte{}
	for t := range im.Topics() {
		if strings.HasPrefix(t.Name, declaredPrefix) {
			ids[t.Name] = t.ID
			d.seen[t.ID] = t.Name
		}
	}
	return ids
}

// checkApplied judges a run that has succeeded. A late request of an earlier run may have created
// or deleted a topic meanwhile.
func (a admin) checkApplied(file *declare.File, before, after map[string][16]byte) {
	for name := range file.Topics {
		if before[name] == [16]byte{} && after[name] == [16]byte{} {
			a.failf("apply has succeeded without the topic %s", name)
		}
	}
	for name, id := range before {
		if file.Topics[name].Line == 0 && after[name] == id {
			a.failf("apply has succeeded without pruning the topic %s", name)
		}
	}
}
