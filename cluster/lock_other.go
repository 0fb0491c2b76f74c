//go:build !linux && !darwin

package cluster

import "os"

// lockFile leaves locking to bbolt.
func lockFile(*os.File, int) error { return nil }
