package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"oncelog/topology"
)

func main() {
	slog.Error("stopped", "error", define("counts").Run(context.Background()))
	os.Exit(1)
}

func define(dir string) *topology.Topology {
	t := topology.New("filecount", topology.Options{})
	topology.Outside(t, "count", topology.Topic[[]byte]("events"), topology.Whole,
		func(tx *topology.Tx[topology.None], b topology.Batch[[]byte]) error {
			return add(fmt.Sprintf("%s/%d", dir, tx.Partition), tx.ID, len(b.Records))
		})
	return t
}

func add(dir string, batch int64, n int) error {
	if batch == 1 {
		draft := dir + "." + rand.Text()
		defer os.RemoveAll(draft)
		err := cmp.Or(os.MkdirAll(draft, 0o777), os.WriteFile(draft+"/batch-0-count-0", nil, 0o666))
		if err != nil {
			return err
		}
		os.Rename(draft, dir) // fails if dir exists; Open reports if it still does not
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	names, err := d.Readdirnames(1)
	old := strings.Join(names, "")
	last := int64(0)
	count := 0
	if _, bad := fmt.Sscanf(old, "batch-%d-count-%d", &last, &count); bad != nil {
		return fmt.Errorf("%s holds no count: %w", dir, cmp.Or(err, bad))
	}
	if last < batch { // the rename fails unless the old name is still current
		err = os.Rename(dir+"/"+old, fmt.Sprintf("%s/batch-%d-count-%d", dir, batch, count+n))
	}
	return cmp.Or(err, d.Sync())
}
