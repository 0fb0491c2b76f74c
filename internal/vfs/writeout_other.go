//go:build !linux

package vfs

// SetDirect does nothing on this platform.
func SetDirect(File, bool) {}

// WriteOut does nothing on this platform.
func (osFile) WriteOut(int64, int64) error { return nil }
