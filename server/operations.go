package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/server/internal/adminapi"
	"oncelog/server/internal/control"
	"oncelog/server/internal/mirror"
	"oncelog/server/internal/tiered"
	"oncelog/server/internal/undelete"
)

// operations returns a row for each of Oncelog's own operations. A row is the operation, who may
// call it, where it runs, its handler, and what is audited. An operation without a row is refused.
func (h *handlers) operations(tiers *tiered.Service) []control.Row {
	const (
		describe   = control.Describe
		alter      = control.Alter
		nodes      = control.Nodes
		broker     = control.OnBroker
		controller = control.OnController
	)
	query := control.Report
	command := control.FlatCommand
	m := &h.management
	node := adminapi.NodeRequest.Audit
	invitation := adminapi.InvitationRequest.Audit
	return []control.Row{
		control.Handle(query(report.KindBucket), describe, broker, tiers.Status, nil),
		control.Handle(query(report.KindClients), describe, broker, h.reports.Clients, nil),
		control.Handle(query(report.KindDisk), describe, broker, h.reports.Disk, nil),
		control.Handle(query(report.KindDisputes), describe, broker, h.reports.Disputes, nil),
		control.Handle(query(report.KindGroup), describe, broker, h.groups.Report, nil),
		control.Handle(query(report.KindHost), describe, broker, h.reports.Host, nil),
		control.Handle(query(report.KindManagement), describe, broker, m.Report, nil),
		control.Handle(query(report.KindMirror), describe, broker, h.mirror.Status, nil),
		control.Handle(query(report.KindNode), describe, control.OnNode, h.process.Report, nil),
		control.Handle(query(report.KindSuspects), describe, broker, h.reports.Suspects, nil),
		control.Handle(query(report.KindTimeout), describe, broker, h.txns.ReportTimeout, nil),
		control.Handle(query(report.KindTraffic), describe, broker, h.reports.Traffic, nil),
		control.Handle(query(report.OpenTransactions), describe, broker, h.txns.ReportOpen, nil),

		control.Handle(command(report.OpBackup), alter, broker, tiers.Backup,
			tiered.BackupRequest.Audit),
		control.Handle(control.Command(report.OpMirrorVerdict), alter, broker,
			h.mirror.RememberVerdict, mirror.AuditVerdict),
		control.Handle(command(report.OpPromote), alter, broker, h.mirror.Promote,
			mirror.PromoteRequest.Audit),
		control.Handle(command(report.OpRestore), alter, broker, tiers.Restore,
			tiered.RestoreRequest.Audit),

		control.Handle(control.Command(report.OpCheckAccess), alter, broker, m.CheckAccess,
			adminapi.AuditAccessCheck),

		control.Handle(command(report.NodeCordoned), alter, controller, m.Cordon, node),
		control.Handle(command(report.NodeDraining), alter, controller, m.Drain, node),
		control.Handle(command(report.NodeRemoving), alter, controller, m.Remove, node),
		control.Handle(command(report.OpUncordon), alter, controller, m.Uncordon, node),
		control.Handle(command(report.OpScale), alter, controller, m.Scale, node),
		control.Handle(command(report.OpInvite), alter, controller, m.Invite, invitation),
		control.Handle(command(report.OpRevoke), alter, controller, m.Revoke, invitation),
		control.Handle(control.Command(report.OpPassword), alter, controller, m.ChangePassword,
			adminapi.AuditPassword),

		control.Handle(mirror.Call, nodes, broker, h.mirror.Answer, nil),
		control.Handle(tiered.Call, nodes, broker, tiers.Answer, nil),

		control.Handle(adminapi.Admit, nodes, controller, m.Admit, nil),
		control.Handle(adminapi.AdmitKey, nodes, controller, m.Admit, nil),
		control.Handle(adminapi.DescribeManagement, nodes, controller, m.Describe, nil),
		control.Handle(command(report.OpProvision), nodes, controller, m.Provision, nil),
		control.Handle(mirror.Change, nodes, controller, m.ChangeMirror, nil),
		control.Handle(tiered.Change, nodes, controller, m.ChangeBucket, nil),
	}
}

// deletedOperations returns the rows for the topics that can be undeleted.
func deletedOperations(d *undelete.Service) []control.Row {
	const (
		broker     = control.OnBroker
		controller = control.OnController
	)
	return []control.Row{
		control.Handle(control.Report(report.KindDeletedTopics), control.Describe, broker, d.List,
			nil),
		control.Handle(control.Command(report.OpUndelete), control.Alter, broker, d.Undelete,
			undelete.AuditUndelete),
		control.Handle(control.Command(report.OpPurge), control.Alter, broker, d.Purge,
			undelete.AuditPurge),
		control.Handle(undelete.Poll, control.Nodes, broker, d.Answer, nil),
		control.Handle(undelete.Apply, control.Nodes, controller, d.Apply, nil),
		control.Handle(undelete.ApplyPurge, control.Nodes, controller, d.ApplyPurge, nil),
		control.Handle(undelete.RecordOutcome, control.Nodes, controller, d.RecordOutcome, nil),
	}
}

// addOperations fills the table with the server's own operations and with Options.Reports, and puts
// it in front of the two APIs that carry operations.
func (s *Server) addOperations() {
	s.operations.Add(s.handlers.operations(s.tiers)...)
	s.operations.Add(deletedOperations(s.deleted)...)
	s.operations.Add(s.custodian.operations()...)
	s.operations.Add(s.upkeep.Operations()...)
	for kind, source := range s.opts.Reports {
		s.operations.Add(control.Handle(control.Report(kind), control.Describe, control.OnBroker,
			s.handlers.reports.From(source), nil))
	}
	s.apis[kmsg.DescribeCluster].operations = s.operations
	s.apis[kmsg.UnregisterBroker].operations = s.operations
}
