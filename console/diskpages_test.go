package console_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/console/internal/diskpages"
	"oncelog/console/ui/uitest"
	"oncelog/survey"
)

const diskPath = "/ui/disk"

func connect(t testing.TB, addr string) (*kgo.Client, *kadm.Client) {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client, kadm.NewClient(client)
}

func TestDiskPreviewNamesSegmentsAndTheGroupsBehind(t *testing.T) {
	// With one partition of offsets, a commit shows that no coordinator is still loading.
	b := uitest.New(t, diskpages.Register, "offsets.topic.num.partitions=1",
		"log.segment.bytes=1048576", "log.disk.budget.min.age.ms=0")
	client, admin := connect(t, b.Addr)
	if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, "big"); err != nil {
		t.Fatal(err)
	}
	for range 20 { // a segment each
		r := &kgo.Record{Topic: "big", Value: make([]byte, 900_000)}
		if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for group, at := range map[string]int64{"<behind>": 1, "done": 20} {
		var offsets kadm.Offsets
		offsets.AddOffset("big", 0, at, -1)
		if err := admin.CommitAllOffsets(t.Context(), group, offsets); err != nil {
			t.Fatal(err)
		}
	}
	var got survey.Disks
	b.JSON(diskPath+"?budget=16MiB", &got)
	var rows []string
	for _, s := range got.Nodes[0].Disks[0].Next {
		rows = append(rows, fmt.Sprint(s.FirstOffset, " ", s.When(), " ", s.Unread))
	}
	want := []string{
		"0 now []", "1 now [<behind>]", "2 now [<behind>]", "3 now [<behind>]",
		"4 later [<behind>]", "5 later [<behind>]",
	}
	if !slices.Equal(rows, want) {
		t.Errorf("got %q, want %q", rows, want)
	}
	if page := b.Get(diskPath + "?budget=16+MiB"); !strings.Contains(page, "&lt;behind&gt;") ||
		!strings.Contains(page, "log.disk.budget=16MiB") {
		t.Error(page)
	}
	var after survey.Disks
	b.JSON(diskPath, &after)
	if d := after.Nodes[0].Disks[0]; d.Stage != "off" || d.Topics[0].Bytes < 20*900_000 {
		t.Errorf("after the preview: %+v", d)
	}
	if status, _ := b.Status(diskPath + "?budget=80"); status != http.StatusBadRequest {
		t.Errorf("a budget without a unit: status %d", status)
	}
}

func BenchmarkDiskPage(b *testing.B) {
	site := uitest.New(b, diskpages.Register, "log.disk.budget=16MiB")
	client, admin := connect(b, site.Addr)
	var names []string
	var records []*kgo.Record
	for i := range 10_000 {
		names = append(names, fmt.Sprint("topic-", i))
		records = append(records, &kgo.Record{Topic: names[i], Value: make([]byte, 1000)})
	}
	for some := range slices.Chunk(names, 1000) {
		if _, err := admin.CreateTopics(b.Context(), 1, 1, nil, some...); err != nil {
			b.Fatal(err)
		}
	}
	if err := client.ProduceSync(b.Context(), records...).FirstErr(); err != nil {
		b.Fatal(err)
	}
	for _, name := range names[:5000] {
		var offsets kadm.Offsets
		offsets.AddOffset(name, 0, 0, -1)
		if err := admin.CommitAllOffsets(b.Context(), name, offsets); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		site.Get(diskPath)
	}
}
