package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/tools"
)

func mirrorVerifyCommand() command {
	return command{
		name:    "mirror verify",
		usage:   "[flags] SOURCE",
		summary: "compare every record of the source with the mirror's",
		details: `A promotion compares the ends of the logs. This command reads all of both
clusters, so it also finds a damaged disk, or records that the source has got
back. Run it before a cutover, while the clients are still running.

SOURCE is a file of client properties, such as that of mirror.source.config. The
command reads the leaders, and needs READ on all topics of both clusters.

A partition that differs prevents a cutover, until a later run finds it equal.
To tell the mirror either result, the command needs ALTER on the cluster.

The exit code is 1 if the committed records differ, or the mirror has a problem.

Example:
    oncelog mirror verify source.properties`,
		setup: setupMirrorVerify,
	}
}

func setupMirrorVerify(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.define(fs)
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) != 1 {
			return p.usageError("expected the file with the source's client properties")
		}
		source, err := openSource(args[0])
		if err != nil {
			return p.exit(err)
		}
		defer source.Close()
		return p.untilSignal(&t, func(ctx context.Context, mirror tools.Admin) error {
			bar := newProgress(p.stderr, "comparing")
			r, err := mirror.VerifyMirror(ctx, source, bar.show)
			bar.clear()
			if err != nil {
				return err
			}
			if err := exchangeProblems(ctx, mirror.Cluster(), &r); err != nil {
				return err
			}
			err = p.show(*asJSON, r, func(w io.Writer) {
				printLine(w, "Found %s equal in %s. Left out %s, not copied or committed yet.",
					prose.Count(r.Records, "record"), prose.Count(r.Partitions, "partition"),
					prose.Count(r.Later, "later offset"))
				for _, topic := range slices.Sorted(maps.Keys(r.Uncompacted)) {
					printLine(w, "%s: the mirror still has %s that the source has compacted.",
						topic, prose.Count(r.Uncompacted[topic], "earlier value"))
				}
				for _, note := range r.Problems {
					printLine(w, "Problem: %s", note.String())
				}
			})
			if err == nil && len(r.Problems) > 0 {
				return errUnhealthy
			}
			return err
		})
	}
}

// exchangeProblems tells the mirror the verdict of a comparison, and adds the mirror's problems. A
// mirror that has stopped, or cannot see a topic, lacks what was not compared.
func exchangeProblems(ctx context.Context, c survey.Cluster, r *report.MirrorComparison) error {
	status, err := survey.DescribeMirror(ctx, c)
	if err != nil {
		return err
	}
	// If all is well, the command needs no right to alter the cluster.
	if status.Phase == report.MirrorCopying && len(r.Verdict.Failed)+len(status.Problems) > 0 {
		if err := survey.SendMirrorVerdict(ctx, c, r.Verdict); err != nil {
			r.Problems = append(r.Problems, report.MirrorNote{
				Text: fmt.Sprint("a cutover will not know this result: ", err),
			})
		}
		status, err = survey.DescribeMirror(ctx, c)
	}
	r.Problems = append(r.Problems, status.Problems...)
	return err
}

func openSource(file string) (tools.Admin, error) {
	values, err := config.ReadClientFile(file)
	if err != nil {
		return tools.Admin{}, err
	}
	if values[bootstrapKey] == "" {
		return tools.Admin{}, fmt.Errorf("%s lacks %s", file, bootstrapKey)
	}
	return tools.NewAdmin(values)
}
