package declare

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/internal/setting"
)

type topicSteps struct {
	created, altered, grown, deleted Step
	// alteredLate has the topics that depend on a default that changes late.
	alteredLate Step
}

// topics takes the changes of the cluster's settings that follow the changes of the topics.
func (p *planner) topics(late Step) (steps topicSteps) {
	var otherFactor []string
	for _, name := range sortedKeys(p.file.Topics) {
		want := p.file.Topics[name]
		have, exists := p.state.Topics[name]
		if !exists {
			steps.created = append(steps.created, p.creation(name, want))
			continue
		}
		if want.Replicas != 0 && want.Replicas != have.Replicas {
			otherFactor = append(otherFactor, name)
		}
		steps.grown = append(steps.grown, p.growth(name, want, have)...)
		changes := p.withoutWithheld(p.topicSettings(name, want, have), have)
		if p.waitsForDefault(have, changes, late) {
			steps.alteredLate = append(steps.alteredLate, changes...)
		} else {
			steps.altered = append(steps.altered, changes...)
		}
	}
	if otherFactor != nil {
		p.notef(`The replication factor of %s differs from the file, and stays: `+
			`"oncelog replicas" changes it.`, prose.Abridge(otherFactor))
	}
	p.checkCollisions(steps.created)
	p.noteDefaultFactor(steps.created)
	prune := p.prunes(Topics) && !p.KeepTopics && !p.KeepRecords
	for _, name := range sortedKeys(p.state.Topics) {
		if _, wanted := p.file.Topics[name]; prune && !wanted && !strings.HasPrefix(name, "__") {
			steps.deleted = append(steps.deleted, Change{
				Action: Remove, Kind: KindTopic, Name: name, Risk: riskTopic,
				TopicID: p.state.Topics[name].ID,
			})
		}
	}
	return steps
}

// withoutWithheld leaves out the changes of a topic that may delete records, if the options say so.
// A cleanup.policy that stays could delete what the declared one keeps, so only their common part
// stays. A tiered topic must have the policy delete.
func (p *planner) withoutWithheld(changes []Change, have TopicState) (kept []Change) {
	for _, c := range changes {
		switch {
		case !p.withholds(c):
			kept = append(kept, c)
		case c.Key == "cleanup.policy" && c.From != nil && c.To != nil &&
			have.Own[tiered] != "true" && setting.AddsCleanup(*c.To, *c.From):
			c.To = new("") // There are two policies, so these have nothing in common.
			c.Risk = ""
			kept = append(kept, c)
		}
	}
	return kept
}

func (p *planner) creation(name string, t Topic) Change {
	if p.keepsOldPolicy && t.Settings["cleanup.policy"].Text == nil {
		p.refusef(t.Line, "the change of %s is left out, so the new topic %s would delete records "+
			"that the file keeps: give it a cleanup.policy of its own", defaultPolicy, name)
	}
	c := Change{
		Action: Add, Kind: KindTopic, Name: name, Line: t.Line,
		Partitions: t.Partitions, Replicas: t.Replicas,
	}
	// The nodes take a new default only at their next start.
	if count := p.file.Settings["num.partitions"].Text; count != nil && c.Partitions == 0 {
		c.Partitions, _ = strconv.Atoi(*count) // Decode has checked the value.
	}
	for key, value := range t.Settings {
		if value.Text != nil {
			c.Settings = put(c.Settings, key, *value.Text)
		}
	}
	return c
}

// noteDefaultFactor warns of a default that is not in force yet. The plan does not apply the
// default itself, because a single node uses 1 instead.
func (p *planner) noteDefaultFactor(created Step) {
	const key = "default.replication.factor"
	want := p.file.Settings[key].Text
	inherits := slices.ContainsFunc(created, func(c Change) bool { return c.Replicas == 0 })
	if inherits && want != nil && *want != p.state.Settings[key] {
		p.notef("The new topics do not get %s=%s, which waits for a restart: give them a "+
			"replicationFactor.", key, *want)
	}
}

// checkCollisions compares the new topics with each other, which a request that only validates
// does not.
func (p *planner) checkCollisions(created Step) {
	names := map[string]string{}
	for _, c := range created {
		key := strings.ReplaceAll(c.Name, ".", "_")
		if other, collides := names[key]; collides {
			p.refusef(c.Line, "%s and %s differ only in . and _, which a cluster refuses: "+
				"rename one", other, c.Name)
		}
		names[key] = c.Name
	}
}

func (p *planner) growth(name string, want Topic, have TopicState) []Change {
	if want.Partitions == 0 || want.Partitions == have.Partitions {
		return nil
	}
	if want.Partitions < have.Partitions && p.KeepTopics {
		p.notef("The topic %s keeps its %d partitions, because a topic cannot shrink.", name,
			have.Partitions)
		return nil
	}
	if want.Partitions < have.Partitions {
		p.refusef(want.Line, `%s has %d partitions, and a topic cannot shrink: write "partitions: `+
			`%[2]d"`, name, have.Partitions)
	}
	return []Change{{
		Action: Alter, Kind: KindPartitions, Name: name, Line: want.Line, Risk: riskKeys,
		Partitions: want.Partitions,
		From:       new(strconv.Itoa(have.Partitions)), To: new(strconv.Itoa(want.Partitions)),
	}}
}

func (p *planner) topicSettings(name string, want Topic, have TopicState) (changes []Change) {
	for _, key := range sortedKeys(want.Settings) {
		to := want.Settings[key]
		def, _ := config.TopicDef(key)
		from, isOwn := have.Own[key]
		if to.Text == nil || isOwn && same(def, from, *to.Text) {
			continue
		}
		c := Change{
			Action: Alter, Kind: KindTopicSetting, Name: name, Key: key, Line: to.Line, To: to.Text,
		}
		if !isOwn {
			c.Action = Add
			longer, silent := p.state.Defaults[key].Replaced(key, *to.Text, have.Holders)
			from = *cmp.Or(longer, new(have.Inherited[key]))
			if silent != nil {
				c.Risk = riskRecords
			}
			if silent != nil && p.KeepRecords {
				p.refusef(c.Line, "node %d has replicas of %s and does not tell its %s, "+
					cannotJudge, silent[0], name, key)
			}
		}
		if (isOwn || from != "") && !same(def, from, *to.Text) {
			c.From = &from
		}
		if !same(def, from, *to.Text) && mayDelete(key, from, to.Text) {
			c.Risk = riskRecords
		}
		changes = append(changes, c)
	}
	for _, key := range sortedKeys(have.Own) {
		if _, wanted := want.Settings[key]; !p.Prune || wanted || !prunesOfTopic(key) {
			continue
		}
		from := have.Own[key]
		c := Change{Action: Remove, Kind: KindTopicSetting, Name: name, Key: key, From: &from}
		if mayDelete(key, from, nil) {
			c.Risk = riskRecords
		}
		changes = append(changes, c)
	}
	return changes
}

// waitsForDefault reports whether a topic's changes must follow those of the defaults. The topic
// may give up a value for a default that changes late, or a new policy may meet a retention that it
// inherits. With the old default, the topic could delete records that the file keeps.
func (p *planner) waitsForDefault(t TopicState, changes []Change, late Step) bool {
	const policy = "cleanup.policy"
	var waits, precedes *Change
	for _, l := range late {
		key := strings.TrimPrefix(l.Name, "log.")
		if !slices.Contains(setting.Cleanup, key) {
			continue
		}
		_, isOwn := t.Own[key]
		own := slices.IndexFunc(changes, func(c Change) bool { return c.Key == key })
		meets := slices.IndexFunc(changes, func(c Change) bool {
			return c.Risk != "" && (c.Key == policy) != (key == policy)
		})
		switch {
		case own >= 0 && changes[own].Action == Remove:
			waits = &changes[own]
		case own >= 0 && !isOwn:
			precedes = &changes[own]
		case !isOwn && meets >= 0:
			waits = &changes[meets]
		}
	}
	if waits != nil && precedes != nil {
		p.refusef(precedes.Line, "%s could lose records halfway, because its defaults change too: "+
			"first apply only its %s", waits.Name, precedes.Key)
	}
	return waits != nil
}
