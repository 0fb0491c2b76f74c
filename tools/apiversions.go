package tools

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const apiVersionsHelp = `Usage: kafka-broker-api-versions --bootstrap-server HOST:PORT

Prints every broker with the API versions that it supports.
` + commonHelp

func runAPIVersions(ctx context.Context, c *command) error {
	if err := c.connect(0); err != nil {
		return err
	}
	meta, err := c.Metadata(ctx, kclient.NamedTopics())
	if err != nil {
		return err
	}
	for _, b := range meta.Brokers {
		c.printf("%s:%d (id: %d rack: %s isFenced: false) -> ",
			b.Host, b.Port, b.NodeID, orNull(b.Rack))
		// As in Kafka, an unreachable advertised address does not fail the command.
		if conn, err := c.Dial(ctx, c.Brokers[b.NodeID]); err != nil {
			c.printf("ERROR: %v\n", err)
		} else {
			fmt.Fprintf(c.stdout, "(\n\t%s\n)\n", strings.Join(apiLines(conn.APIs), ",\n\t"))
		}
	}
	return ctx.Err()
}

func apiLines(apis []kmsg.ApiVersionsResponseApiKey) (lines []string) {
	versions := map[int16]string{}
	// Kafka also lists what a broker lacks, except for APIs that only controllers serve.
	notForClients := []int16{4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82}
	for key := range int16(kmsg.MaxKey + 1) {
		if !slices.Contains(notForClients, key) {
			versions[key] = "UNSUPPORTED"
		}
	}
	for _, api := range apis {
		text := fmt.Sprint(api.MinVersion)
		if api.MaxVersion != api.MinVersion {
			text += fmt.Sprint(" to ", api.MaxVersion)
		}
		if req := kmsg.RequestForKey(api.ApiKey); req != nil {
			text += fmt.Sprintf(" [usable: %d]", min(api.MaxVersion, req.MaxVersion()))
		}
		versions[api.ApiKey] = text
	}
	javaName := strings.NewReplacer("SASL", "Sasl", "ID", "Id", "ACL", "Acl", "SCRAM", "Scram",
		"PartitionAssignments", "PartitionReassignments", "Unknown", "UNKNOWN")
	for _, key := range slices.Sorted(maps.Keys(versions)) {
		lines = append(lines,
			fmt.Sprintf("%s(%d): %s", javaName.Replace(kmsg.NameForKey(key)), key, versions[key]))
	}
	return lines
}
