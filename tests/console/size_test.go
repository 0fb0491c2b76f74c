package console

import (
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

const (
	topics    = 10_000
	groups    = 5_000
	pageLimit = 200 * time.Millisecond
)

// BenchmarkPages requests one page of each shape that links lead to. It fails if one takes longer
// than pageLimit on average. The first request, which finds caches empty, is reported apart.
func BenchmarkPages(b *testing.B) {
	s := newStage(b)
	s.grow()
	links := regexp.MustCompile(`(?:href|data-source)="(/ui/[^"]*)"`)
	seen := map[string]bool{}
	for queue := []string{"/ui/"}; len(queue) > 0; queue = queue[1:] {
		link := queue[0]
		shape := shapeOf(link)
		if seen[shape] || strings.Contains(link, "format=json") ||
			strings.Contains(link, "assets/") {
			continue
		}
		seen[shape] = true
		start := time.Now()
		page := get(b, s.URL()+link)
		first := time.Since(start)
		for _, m := range links.FindAllStringSubmatch(page, -1) {
			queue = append(queue, html.UnescapeString(m[1]))
		}
		b.Run(shape, func(b *testing.B) {
			for b.Loop() {
				get(b, s.URL()+link)
			}
			b.ReportMetric(first.Seconds()*1000, "first-ms")
			if mean := b.Elapsed() / time.Duration(b.N); mean > pageLimit {
				b.Errorf("%s takes %v", link, mean)
			}
		})
	}
}

// shapeOf returns a link's path, the names of its parameters, and the key that it sorts by.
func shapeOf(link string) string {
	u, _ := url.Parse(link)
	query := u.Query()
	sort := strings.TrimPrefix(query.Get("sort"), "-")
	query.Del("sort")
	return strings.TrimSpace(fmt.Sprintln(strings.ReplaceAll(u.Path[1:], "/", "."),
		strings.Join(slices.Sorted(maps.Keys(query)), ","), sort))
}

func get(b testing.TB, url string) string {
	resp, err := http.Get(url)
	if err != nil {
		b.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		b.Fatalf("%s: %s, %v", url, resp.Status, err)
	}
	return string(body)
}

// grow adds topics with a record each, and groups that have yet to read theirs.
func (s *stage) grow() {
	var names []string
	for i := range topics {
		names = append(names, fmt.Sprintf("topic-%05d", i))
	}
	s.admin.SetTimeoutMillis(300_000)
	for some := range slices.Chunk(names, 500) {
		s.createTopics(1, some...)
		var records []*kgo.Record
		for _, name := range some {
			records = append(records, &kgo.Record{Topic: name, Value: []byte("value")})
		}
		producer := s.client("filler")
		s.check(producer.ProduceSync(s.t.Context(), records...).FirstErr())
		producer.Close()
	}
	var commits errgroup.Group
	commits.SetLimit(16)
	for i := range groups {
		commits.Go(func() error {
			s.commit(fmt.Sprintf("group-%04d", i), names[i])
			return nil
		})
	}
	commits.Wait()
}
