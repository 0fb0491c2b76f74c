package cluster

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// admin runs the commands that script.run does not handle itself.
func (s *script) admin(td *datadriven.TestData) (records []record, ok bool) {
	switch td.Cmd {
	case "features":
		return s.features(td), true
	case "quotas":
		return s.quotas(td), true
	case "scram":
		return s.scram(td), true
	case "elect":
		return s.elect(td), true
	case "reassign":
		return s.reassign(td), true
	case "moves":
		s.listMoves(td)
		return nil, true
	case "logdirs":
		return s.logDirs(td), true
	case "place":
		return s.place(td), true
	case "unregister":
		var id int
		td.ScanArgs(s.t, "id", &id)
		records, err := s.d.unregister(int32(id))
		s.printOutcome("broker %d", err, id)
		return records, true
	}
	return nil, false
}

// features runs "features [v=]". Each line is "name level type", with a numeric upgrade type. In
// version 0, a non-zero type allows a downgrade.
func (s *script) features(td *datadriven.TestData) []record {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	version := 2
	td.MaybeScanArgs(s.t, "v", &version)
	req.Version = int16(version)
	for line := range strings.Lines(td.Input) {
		name, rest := unquoteFirst(strings.TrimSpace(line))
		words := strings.Fields(rest)
		u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
		u.Feature = name
		u.MaxVersionLevel = int16(atoi(s.t, words[0]))
		u.UpgradeType = int8(atoi(s.t, words[1]))
		u.AllowDowngrade = u.UpgradeType != 0
		req.FeatureUpdates = append(req.FeatureUpdates, u)
	}
	records, err := s.d.updateFeatures(req)
	s.printOutcome("features", err)
	return records
}

// quotas runs "quotas". Each line is "type=name,type=name key=value !key ...". The name <null> is
// the default entity, and nowhere.invalid is an unresolvable host.
func (s *script) quotas(td *datadriven.TestData) []record {
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Version = 1
	for line := range strings.Lines(td.Input) {
		words := strings.Fields(line)
		e := kmsg.NewAlterClientQuotasRequestEntry()
		for _, part := range strings.Split(words[0], ",") {
			if kind, name, ok := strings.Cut(part, "="); ok {
				p := kmsg.NewAlterClientQuotasRequestEntryEntity()
				p.Type = kind
				p.Name = nullable(name)
				e.Entity = append(e.Entity, p)
			}
		}
		for _, w := range words[1:] {
			o := kmsg.NewAlterClientQuotasRequestEntryOp()
			if key, value, ok := strings.Cut(w, "="); ok {
				v, err := strconv.ParseFloat(value, 64)
				if err != nil {
					s.t.Fatal(err)
				}
				o.Key = key
				o.Value = v
			} else {
				o.Key = strings.TrimPrefix(w, "!")
				o.Remove = true
				o.Value = math.NaN()
			}
			e.Ops = append(e.Ops, o)
		}
		req.Entries = append(req.Entries, e)
	}
	resp, records := s.d.alterClientQuotas(req, map[string]bool{"nowhere.invalid": true})
	for _, e := range resp.Entries {
		var parts []string
		for _, p := range e.Entity {
			name := "<null>"
			if p.Name != nil {
				name = *p.Name
			}
			parts = append(parts, p.Type+"="+name)
		}
		s.printResult("%s", e.ErrorCode, e.ErrorMessage, strings.Join(parts, ","))
	}
	return records
}

// scram runs "scram". The line "user mechanism iterations" sets a credential, and "!user mechanism"
// removes one.
func (s *script) scram(td *datadriven.TestData) []record {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for line := range strings.Lines(td.Input) {
		line, remove := strings.CutPrefix(strings.TrimSpace(line), "!")
		user, rest := unquoteFirst(line)
		words := strings.Fields(rest)
		if remove {
			d := kmsg.NewAlterUserSCRAMCredentialsRequestDeletion()
			d.Name = user
			d.Mechanism = int8(atoi(s.t, words[0]))
			req.Deletions = append(req.Deletions, d)
			continue
		}
		u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		u.Name = user
		u.Mechanism = int8(atoi(s.t, words[0]))
		u.Iterations = int32(atoi(s.t, words[1]))
		u.Salt = []byte("salt")
		u.SaltedPassword = []byte("salted")
		if len(words) > 2 {
			u.SaltedPassword = nil
		}
		req.Upsertions = append(req.Upsertions, u)
	}
	as, records := s.d.alterCredentials(parseCredentialRequest(req))
	for _, r := range as.response(req).Results {
		s.printResult("%q", r.ErrorCode, r.ErrorMessage, r.User)
	}
	return records
}

// logDirs runs "logdirs id= epoch= dirs=abc". Each letter is a usable directory.
func (s *script) logDirs(td *datadriven.TestData) []record {
	var id int
	var epoch int64
	var dirs string
	td.ScanArgs(s.t, "id", &id)
	td.ScanArgs(s.t, "epoch", &epoch)
	td.MaybeScanArgs(s.t, "dirs", &dirs)
	records, err := s.d.setLogDirs(int32(id), epoch, parseDirs(dirs))
	s.printOutcome("broker %d", err, id)
	return records
}

// place runs "place id=". Each line is "topic index directory", which may be "lost" or "none".
func (s *script) place(td *datadriven.TestData) []record {
	var id int
	td.ScanArgs(s.t, "id", &id)
	var placements []Placement
	for line := range strings.Lines(td.Input) {
		words := strings.Fields(line)
		a := Placement{Index: int32(atoi(s.t, words[1])), Directory: parseDirs(words[2])[0]}
		if dir, ok := map[string][16]byte{"lost": LostDirectory, "none": {}}[words[2]]; ok {
			a.Directory = dir
		}
		if t := s.im.Topic(words[0]); t != nil {
			a.TopicID = t.ID
		}
		placements = append(placements, a)
	}
	return s.d.assignDirectories(int32(id), placements)
}

// parseDirs returns one directory id per letter.
func parseDirs(s string) (dirs [][16]byte) {
	for _, c := range []byte(s) {
		dirs = append(dirs, [16]byte{15: c})
	}
	return dirs
}

func formatDirs(dirs [][16]byte) string {
	var b strings.Builder
	for _, dir := range dirs {
		if dir == LostDirectory {
			dir[15] = '!'
		}
		b.WriteByte(dir[15])
	}
	return b.String()
}

// elect runs "elect [type=] [all]". Each line is "topic partitions".
func (s *script) elect(td *datadriven.TestData) []record {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Version = 2
	kind := 0
	td.MaybeScanArgs(s.t, "type", &kind)
	req.ElectionType = int8(kind)
	for line := range strings.Lines(td.Input) {
		words := strings.Fields(line)
		t := kmsg.NewElectLeadersRequestTopic()
		t.Topic = words[0]
		t.Partitions = ints(s.t, words[1])
		req.Topics = append(req.Topics, t)
	}
	if td.HasArg("all") {
		req.Topics = nil
	}
	resp, records := s.d.electLeaders(req)
	for _, t := range resp.Topics {
		fmt.Fprintf(&s.out, "%s, %d partitions\n", t.Topic, len(t.Partitions))
		for _, p := range t.Partitions {
			s.printResult("  %d", p.ErrorCode, p.ErrorMessage, p.Partition)
		}
	}
	return records
}

// reassign runs "reassign [samefactor]". Each line is "topic index replicas". The replicas "cancel"
// stand for null, and "none" for an empty list.
func (s *script) reassign(td *datadriven.TestData) []record {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Version = 1
	req.AllowReplicationFactorChange = !td.HasArg("samefactor")
	for line := range strings.Lines(td.Input) {
		words := strings.Fields(line)
		p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		p.Partition = int32(atoi(s.t, words[1]))
		switch words[2] {
		case "cancel":
		case "none":
			p.Replicas = []int32{}
		default:
			p.Replicas = ints(s.t, words[2])
		}
		if n := len(req.Topics); n > 0 && req.Topics[n-1].Topic == words[0] {
			req.Topics[n-1].Partitions = append(req.Topics[n-1].Partitions, p)
			continue
		}
		t := kmsg.NewAlterPartitionAssignmentsRequestTopic()
		t.Topic = words[0]
		t.Partitions = append(t.Partitions, p)
		req.Topics = append(req.Topics, t)
	}
	resp, records := s.d.alterAssignments(req)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			s.printResult("%s-%d", p.ErrorCode, p.ErrorMessage, t.Topic, p.Partition)
		}
	}
	return records
}

// listMoves runs "moves". Each line is "topic indexes"; no line selects all partitions.
func (s *script) listMoves(td *datadriven.TestData) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	for line := range strings.Lines(td.Input) {
		words := strings.Fields(line)
		req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{
			Topic: words[0], Partitions: ints(s.t, words[1]),
		})
	}
	for _, t := range s.im.ListReassignments(req).Topics {
		for _, p := range t.Partitions {
			fmt.Fprintf(&s.out, "%s-%d replicas %v adding %v removing %v obstacle %q\n",
				t.Topic, p.Partition, p.Replicas, p.AddingReplicas, p.RemovingReplicas,
				s.im.obstacle(&s.im.Topic(t.Topic).Partitions[p.Partition]))
		}
	}
}
