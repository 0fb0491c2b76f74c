package bucket

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/internal/objstore"
)

const keyTime = "20060102T150405.000Z"

// A CatalogID is what the key of a catalog says.
type CatalogID struct {
	Key    string
	Number int64     // the number rises within a history
	Backup time.Time // of the last backup, or zero
	Full   bool      // the catalog does not depend on its predecessors

	// Only a full catalog has these. Its predecessors stay for at least Keep after Age, which is
	// how long the history's cluster had run; see State.
	Age, Keep time.Duration
}

func (h History) catalogs() string { return string(h) + "catalogs/" }

// endKey marks a history that was removed. A cluster takes it for the catalog of another.
func (h History) endKey() string {
	return fmt.Sprintf("%s%016x-none-removed-0%s", h.catalogs(), math.MaxInt64, ExtDocument)
}

func (h History) newCatalogKey(id CatalogID, suffix string) string {
	backup := "none"
	if !id.Backup.IsZero() {
		backup = id.Backup.UTC().Format(keyTime)
	}
	kind := "changes"
	if id.Full {
		kind = fmt.Sprintf("full.%d.%d", id.Age.Milliseconds(), id.Keep.Milliseconds())
	}
	return fmt.Sprintf("%s%016x-%s-%s-%s%s%s",
		h.catalogs(), id.Number, backup, kind, random(), ExtDocument, suffix)
}

// ParseCatalog reports false for any key but that of a catalog.
func ParseCatalog(key string) (_ CatalogID, ok bool) {
	name, below := strings.CutPrefix(key, HistoryOf(key).catalogs())
	number, rest, numbered := cutNumber(name)
	fields := strings.SplitN(rest, "-", 3)
	if !below || !numbered || len(fields) != 3 || !strings.Contains(fields[2], ExtDocument) ||
		strings.HasSuffix(key, objstore.TempSuffix) {
		return CatalogID{}, false
	}
	id := CatalogID{Key: key, Number: number}
	id.Backup, _ = time.Parse(keyTime, fields[0]) // "none" yields zero
	if kind := strings.Split(fields[1], "."); kind[0] == "full" && len(kind) == 3 {
		age, badAge := strconv.ParseUint(kind[1], 10, 43)
		keep, badKeep := strconv.ParseUint(kind[2], 10, 43)
		id.Full = true
		id.Age = time.Duration(age) * time.Millisecond
		id.Keep = time.Duration(keep) * time.Millisecond
		return id, badAge == nil && badKeep == nil
	}
	return id, true
}

// CatalogNumber returns that of a key, or 0 if it is no catalog's.
func CatalogNumber(key string) int64 {
	id, _ := ParseCatalog(key)
	return id.Number
}

// ListCatalogs returns the catalogs of a history from a number on, oldest first.
func ListCatalogs(
	ctx context.Context, s objstore.Store, h History, from int64,
) (all []CatalogID, err error) {
	after := fmt.Sprintf("%s%016x", h.catalogs(), from)
	for key, err := range objstore.ListAfter(ctx, s, h.catalogs(), after) {
		if err != nil {
			return nil, err
		}
		if id, ok := ParseCatalog(key); ok {
			all = append(all, id)
		}
	}
	slices.SortFunc(all, func(a, b CatalogID) int { return cmp.Compare(a.Key, b.Key) })
	return all, nil
}

// FormatTime returns a time that selects exactly the backup that has it.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
