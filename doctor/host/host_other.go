//go:build !linux && !darwin

package host

import (
	"io/fs"

	"oncelog/protocol/report"
)

func describeVolume(string, *report.HostDir) {}

func synchronized(fs.FS) *bool { return nil }
