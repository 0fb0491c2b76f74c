//go:build !linux

package sysmon

// Block does nothing outside Linux, where no processor is held.
func Block() {}

// Unblock undoes one call of Block.
func Unblock() {}
