//lint:file-ignore ST1005 Clients see these messages, which match Kafka's.

package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

const cordonedLogDirs = "cordoned.log.dirs"

// Cordons reports whether cordoned.log.dirs includes a log directory.
func (b *Broker) Cordons(dir string) bool {
	return slices.ContainsFunc(b.List(cordonedLogDirs), func(entry string) bool {
		return entry == "*" || samePath(entry, dir)
	})
}

// CheckCordons returns Kafka's error unless cordoned.log.dirs is * or lists only log directories.
func (b *Broker) CheckCordons() error {
	entries := b.List(cordonedLogDirs)
	if slices.Contains(entries, "*") {
		if len(entries) > 1 {
			return errors.New(
				"When cordoned.log.dirs is set to *, it must not contain other values")
		}
		return nil
	}
	missing := slices.DeleteFunc(slices.Clone(entries), func(entry string) bool {
		return slices.ContainsFunc(b.LogDirs(), func(d string) bool { return samePath(entry, d) })
	})
	if len(missing) > 0 {
		return fmt.Errorf("All entries in cordoned.log.dirs must be present in log.dirs or "+
			"log.dir. Missing entries : %s", strings.Join(missing, ", "))
	}
	return nil
}

// samePath compares absolute paths, because that is how DescribeLogDirs shows a relative one.
func samePath(a, b string) bool {
	absA, errA := filepath.Abs(a)
	absB, errB := filepath.Abs(b)
	return a == b || errA == nil && errB == nil && absA == absB
}
