package compat

import (
	"fmt"
	"time"

	"oncelog/internal/vfs"
	"oncelog/log"
)

func Example_log() {
	fs := vfs.NewMem()
	now := time.Now()
	check(fs.MkdirAll("/t-0", 0o755))
	files := log.NewFiles(fs, 8)
	defer files.Close()
	l := log.New(fs, "/t-0", log.Options{Files: files}, 0, now)
	defer l.Close()
	check(l.Begin())
	must(l.Append(batch("a", "b"), now))
	check(l.Advance(l.End(), must(l.WriteIndexes())))
	fmt.Println(l.RecoveryPoint(), l.Suspicious(), must(l.Mend()))
	// Output: 1 false []
}
