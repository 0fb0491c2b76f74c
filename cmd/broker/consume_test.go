package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/recordline"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// offsets returns the offset and the state of each record that consume prints.
func (u terminalUser) offsets(flags, note string) (got string) {
	u.Helper()
	for line := range strings.Lines(u.run("", "consume t --verbose "+flags, 0, note)) {
		cells := strings.Split(line, "\t")
		got += " " + strings.TrimPrefix(cells[0], "t-0@") + cells[2][:1]
	}
	return strings.TrimSpace(got)
}

func TestConsumeUnderstandsTransactions(t *testing.T) {
	u := newUser(t, 1, "t")
	p := survey.TopicPartition{Topic: "t"}
	a := surveytest.NewWriter(t, u.Cluster, "a")
	b := surveytest.NewWriter(t, u.Cluster, "slow")
	surveytest.NewWriter(t, u.Cluster, "").Write(p, 1)
	a.Write(p, 2)
	a.Commit()
	a.Write(p, 1) // Nothing that a consumer receives follows this record.
	b.Write(p, 1)
	a.Abort()
	a.Write(p, 1)
	a.Commit()
	const held = `The transaction of "slow", open for`
	for _, c := range []struct{ flags, want, note string }{
		{"", "0- 1c 2c", held},
		{"--from 2", "2c", "holds back t-0 from offset 5."},
		{"--from 1 --until 2", "1c", ""},
		{"--until 5", "0- 1c 2c", ""},
		{"--last 2", "1c 2c", held},
		{"--last 1 --until 2", "1c", ""},
		{"-n 2", "0- 1c", ""},
		{"--from -1h", "0- 1c 2c", held},
		{"--until -1d", "", "--until is 20"},
		{"--from 99", "", "t-0 ends at 9."},
		{"--aborted", "4a", held},
		{"--uncommitted", "0- 1c 2c 4a 5o 7c", ""},
		{"--uncommitted --last 3 -n 2", "4a 5o", ""},
		{"--group g", "0- 1c 2c", held},
		{"--group g", "", held},
	} {
		if got := u.offsets(c.flags, c.note); got != c.want {
			t.Errorf("%s: got %q, want %q", c.flags, got, c.want)
		}
	}
	follower := u.start(nil, "consume t --from latest --follow -n 2 --json")
	aborted := u.start(nil, "consume t --aborted --follow -n 2 --json")
	u.await(&follower.stderr, held)
	b.Commit()
	a.Write(p, 1)
	a.Abort()
	if out := u.wait(follower, 0, held); !strings.Contains(out, `"offset":5,`) {
		t.Error(out)
	}
	<-aborted.code
	if aborted.stdout.Count(`"offset":10,`) != 1 {
		t.Error(&aborted.stdout)
	}
}

func TestConsumeCreatesNoTopic(t *testing.T) {
	u := newUser(t, 2, "orders")
	for _, flags := range []string{"", "--raw", "--follow", "--raw --group g", "--aborted"} {
		u.run("", "consume ordres "+flags, 1, "did you mean orders?")
	}
	u.run("", "consume orders -p 2", 1, "there is no partition 2")
	u.run("", "consume orders --from +2", 1, "+2 is beyond the end")
	u.run("", "consume orders --from soon", 2, "an age such as -10m")
	u.run("", "consume orders -f --until 3", 2, "--until and --follow exclude each other")
	u.prints("consume orders", "")
}

func TestConsumeRemarksOnAnOffsetOutsideTheLog(t *testing.T) {
	u := newUser(t, 2, "t")
	u.run("a\nb\nc", "produce t -p 0", 0, "")
	u.run("", "topic trim t --partition 0 --before 2", 0, "")
	for _, c := range []struct{ flags, want, note string }{
		{"--from 20270101", "", "--from 20270101 is an offset beyond the end of the log: " +
			"t-0 ends at 3, t-1 ends at 0. For the date, write 2027-01-01T00:00:00Z."},
		{"--from 1798761600", "", "For the Unix time, write 2027-01-01T00:00:00Z."},
		{"--from 1798761600500", "", "For the Unix time, write 2027-01-01T00:00:00.5Z."},
		{"--from 2", "c\n", "the log: t-1 ends at 0.\n"},
		{"-p 0 --from 4 --uncommitted", "", "t-0 ends at 3.\n"},
		{"-p 0 --until 4", "c\n", "--until 4 is an offset beyond the end"},
		{"-p 0 --from 1", "c\n", "before the start of the log: t-0 starts at 2."},
		{"-p 0 --from 3", "", ""},
		{"-p 0 --from 0 --until 3", "c\n", ""},
	} {
		if got := u.run("", "consume t "+c.flags, 0, c.note); got != c.want {
			t.Errorf("%s: got %q, want %q", c.flags, got, c.want)
		}
	}
}

func TestConsumeWritesExactlyOneValue(t *testing.T) {
	u := newUser(t, 1, "t")
	u.run("", "consume t --whole", 1, "no record was found")
	values := []string{"\x89PNG\r\n\x1a\n\x00\xff", "\x08\x01", "a line\n"}
	for i, value := range values {
		u.run(value, fmt.Sprint("produce t --whole --key k", i), 0, "")
	}
	for i, value := range values {
		u.prints(fmt.Sprint("consume t --whole --from ", i), value)
		u.prints(fmt.Sprint("consume t --whole --table --where @key=k", i), value)
		u.prints("consume t --whole --group g -n 1", value)
	}
	u.run(`{"value":""}`, "produce t --json", 0, "")
	u.prints("consume t --whole --last 1", "")
	u.run(`{"key":"k0","value":null}`, "produce t --json", 0, "")
	u.run("", "consume t --whole --last 1", 1, "t-0 at offset 4 is null")
	u.run("", "consume t --whole -n 2", 2, "--whole writes one value")
	u.run("", "consume t --whole --keys", 2, "exclude each other")
}

func sortedLines(text string) string {
	return strings.Join(slices.Sorted(strings.SplitSeq(strings.TrimSpace(text), "\n")), " ")
}

type closedPipe struct{}

func (closedPipe) Write([]byte) (int, error) { return 0, syscall.EPIPE }

func TestAGroupGetsEachRecordOnce(t *testing.T) {
	u := newUser(t, 2, "t")
	u.run("a\nb\nc", "produce t -p 0 --transaction", 0, "")
	u.run("d\ne", "produce t -p 1", 0, "")
	p := &process{stdout: closedPipe{}, stderr: os.Stderr}
	if code := p.run([]string{"consume", "t", "-g", "g", "-b", u.Addrs[0]}); code != 0 {
		t.Errorf("exit code %d", code)
	}
	got := u.run("", "consume t -g g -n 1", 0, "") + u.run("", "consume t -g g -n 3", 0, "") +
		u.run("", "consume t -g g --from latest", 0, "continues at its offsets")
	if sortedLines(got) != "a b c d e" {
		t.Error(got)
	}
	u.prints("consume t -g new --from latest", "")
	u.run("f", "produce t", 0, "")
	u.prints("consume t -g g", "f\n")
	u.prints("consume t -g new", "f\n")
	surveytest.Commit(t, u.Cluster, "new", survey.TopicPartition{Topic: "t", Partition: 1}, 99)
	got = u.run("", "consume t -g new", 0, "99 is beyond")
	if !strings.HasPrefix(got, "d") {
		t.Error(got)
	}
}

func TestConsumeNotesRecordsThatWereDeletedUnread(t *testing.T) {
	u := newUser(t, 1, "t")
	u.run("a\nb\nc", "produce t", 0, "")
	u.prints("consume t -g g -n 1", "a\n")
	u.run("", "topic trim t --before 2", 0, "")
	if got := u.run("", "consume t -g g -n 1", 0, "offsets 1 to 1 were deleted"); got != "c\n" {
		t.Error(got)
	}
	u.run("d", "produce t", 0, "")
	u.run("", "topic trim t --all", 0, "")
	u.run("", "consume t -g g", 0, "offsets 3 to 3 were deleted")
	u.prints("consume t -g g", "")
}

func TestFollowSeesTheTopicChange(t *testing.T) {
	u := newUser(t, 1, "t")
	u.run("old", "produce t", 0, "")
	j := u.start(nil, "consume t --follow")
	u.await(&j.stdout, "old")
	if err := survey.GrowTopic(t.Context(), u.Cluster, "t", 2); err != nil {
		t.Fatal(err)
	}
	u.run("new", "produce t -p 1", 0, "")
	u.await(&j.stdout, "new")
	surveytest.Until(t, func(ctx context.Context) error {
		return survey.DeleteTopic(ctx, u.Cluster, "t")
	})
	u.wait(j, 1, `there is no topic "t"`)
}

func TestConsumeShowsATable(t *testing.T) {
	u := newUser(t, 1, "site-counts", "plain")
	line := func(k, v string) string { return `{"key":"` + k + `","value":` + v + "}\n" }
	batch := line(`\u0000batch`, `{"id":1}`)
	for _, transaction := range []string{
		line(`\u0000claim`, `"host:1"`),
		line(`\u0000type`, `"int"`) + line("shop", "1") + line("home", "1") +
			line("old", "1") + batch,
		line("home", "3") + line("old", "null") + batch,
	} {
		u.run(transaction, "produce site-counts --json --transaction", 0, "")
	}
	u.prints("consume site-counts", "home\t3\nshop\t1\n")
	u.prints("consume site-counts --where @value>1", "home\t3\n")
	u.prints("consume site-counts --from 6", "home\t3\nold\tnull\n")
	u.prints("consume site-counts --raw -n 1", "host:1\n")
	j := u.start(nil, "consume site-counts --follow -n 3")
	u.await(&j.stdout, "shop")
	u.run(line("home", "4")+batch, "produce site-counts --json --transaction", 0, "")
	if got := u.wait(j, 0, ""); got != "home\t3\nshop\t1\nhome\t4\n" {
		t.Error(got)
	}
	u.run(line("a", "1")+line("a", "2")+batch, "produce plain --json", 0, "")
	u.prints("consume plain", "1\n2\n{\"id\":1}\n")
	u.prints("consume plain --table --where @key=a", "a\t2\n")
	u.prints("consume plain --table --until 1", "a\t1\n")
}

func TestConsumeDecodesAndFilters(t *testing.T) {
	u := newUser(t, 1, "avro", "proto")
	const avro = `{"type":"record","name":"Order","fields":[{"name":"id","type":"int"},` +
		`{"name":"status","type":["null","string"]}]}`
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprintf(w, `{"schema":%q}`, avro)
	}))
	defer registry.Close()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"order.avsc": avro,
		"shop.proto": `syntax = "proto3"; package shop; message A { int32 id = 1; } message B {}`,
		"client":     "schema.registry.url=" + registry.URL + "\nbasic.auth.user.info=me:secret",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const frame = "\x00\x00\x00\x00\x01"
	u.run(frame+"\x02\x02\x08paid\n"+frame+"\x04\x00", "produce avro --raw", 0, "")
	u.run("\x08\x96\x01", "produce proto --whole --key 12", 0, "")
	paid := `{"id":1,"status":"paid"}` + "\n"
	u.prints("consume avro --where status=paid --command-config "+dir+"/client", paid)
	u.prints("consume avro --where id<2 --value-format "+dir+"/order.avsc", paid)
	u.prints("consume proto --value-format "+dir+"/shop.proto#A", `{"id":150}`+"\n")
	u.prints("consume proto --value-format shop.proto#shop.A --schema-dir "+dir, `{"id":150}`+"\n")
	u.prints("consume proto --keys --key-format number --value-format hex", "12594\t08 96 01\n")
	u.prints("consume proto --raw", "\x08\x96\x01\n")
	u.run("", "consume proto --value-format "+dir+"/shop.proto", 1, "choose one message")
	u.run("", "consume proto --value-format avro", 1, "neither a format nor a schema file")
	u.run("", "consume avro --where stats=paid --command-config "+dir+"/client", 0,
		`No record has the field "stats".`)
	u.run("", "consume avro --where status=paid", 0, "skipped 2 records that could not be decoded")
	u.run("", "consume avro --where id=1 -g g", 1, "avro-0 at offset 0 is not decoded")
	u.run("", "consume avro --where id=1 --registry "+registry.URL+" -g g", 1, registryUserKey)
	u.prints("consume avro --where id=1 -g g --command-config "+dir+"/client", paid)
	u.run("", "consume avro --where id=1 --where @key=x -g other", 0, "is not decoded")
	if got := u.run("", "consume avro --last 1", 0, "pass --registry"); got != frame+"\x04\x00\n" {
		t.Errorf("%q", got)
	}
}

func TestConsumeReadsThroughAFailover(t *testing.T) {
	t.Parallel()
	u := terminalUser{t, surveytest.StartThree(t)}
	surveytest.Until(t, func(ctx context.Context) error {
		return survey.CreateTopic(ctx, u.Cluster, "t", 3, 3, nil)
	})
	j := u.start(nil, "consume t --follow -n 6")
	var want []string
	for i := range 6 {
		want = append(want, fmt.Sprint("record", i))
		if i == 3 {
			u.Stop(3)
		}
		surveytest.Until(t, func(ctx context.Context) error {
			_, err := survey.Spans(ctx, u.Cluster,
				survey.SpanQuery{Topics: []string{"t"}, Partition: survey.AllPartitions})
			return err
		})
		u.run(want[i], fmt.Sprint("produce t -p ", i%3), 0, "")
		u.await(&j.stdout, want[i])
	}
	select {
	case code := <-j.code:
		if got := sortedLines(j.stdout.String()); code != 0 || got != strings.Join(want, " ") {
			t.Errorf("exit code %d: %s\n%s", code, got, &j.stderr)
		}
	case <-time.After(time.Minute):
		t.Error("consume has not ended")
	}
}

func TestAnInterruptedConsumeUsesNoRecordThatItHasNotDecoded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	registry := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	}))
	defer registry.Close()
	var out strings.Builder
	p := &process{stdout: &out, stderr: &out}
	w := newRecordPrinter(p)
	formats := formatFlags{}
	formats.RegistryURL = registry.URL
	var err error
	w.decoder, err = formats.open(p, &target{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.decoder.close()
	used, err := w.print(ctx, []recordline.Record{{Value: []byte("\x00\x00\x00\x00\x01\x02")}})
	if used != 0 || err != context.Canceled || out.Len() > 0 {
		t.Errorf("%d, %v, %q", used, err, &out)
	}
}
