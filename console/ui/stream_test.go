package ui_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
)

func TestStreamsOutlastPagesAndDoNotBlockThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := uitest.Over(t, nil, func(site *ui.Site) {
			ui.Get(site, ui.Root, func(*ui.Request) (int, error) { return 1, nil }, nil)
			ui.Get(site, "/ui/file", func(*ui.Request) (ui.Stream, error) {
				return ui.Stream{Name: "f", Write: func(ctx context.Context, _ io.Writer) error {
					<-ctx.Done()
					return context.Cause(ctx)
				}}, nil
			}, nil)
		})
		results := make(chan string, 9)
		var running sync.WaitGroup
		for range cap(results) {
			running.Go(func() {
				status, body := b.Status("/ui/file")
				results <- fmt.Sprint(status, body)
			})
		}
		time.Sleep(time.Hour)
		b.Get(ui.Root)
		refused := len(results)
		b.Site.Close()
		running.Wait()
		for i := range cap(results) {
			want := map[bool]string{true: "503", false: "the broker is stopping"}[i < refused]
			if got := <-results; refused != 5 || !strings.Contains(got, want) {
				t.Errorf("%d were refused; result %d is %s", refused, i, got)
			}
		}
	})
}

func TestPreferencesDropTheOldestToFitACookie(t *testing.T) {
	b := uitest.Over(t, nil, func(site *ui.Site) {
		ui.Get(site, ui.Root, func(r *ui.Request) ([]string, error) {
			if value := r.Param("set"); value != "" {
				r.Prefer(r.Param("key"), value, "; é")
			}
			return r.Preference(r.Param("key")), nil
		}, nil)
	})
	cookie := &http.Cookie{Name: "other"}
	visit := func(key int, set string) string {
		r := httptest.NewRequest("GET", ui.URL(ui.Root, "key", fmt.Sprint(key), "set", set), nil)
		r.AddCookie(cookie)
		w := b.Do(r)
		for _, cookie = range w.Result().Cookies() {
		}
		return strings.TrimSpace(w.Body.String())
	}
	for key := range 500 {
		visit(key, fmt.Sprint(key))
	}
	visit(500, strings.Repeat("x", 5000))
	got := visit(0, "") + visit(450, "") + visit(500, "")
	if size := len(cookie.String()); got != `null["450","; é"]null` || size > 4096 {
		t.Errorf("got %s from %d bytes", got, size)
	}
}
