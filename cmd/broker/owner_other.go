//go:build !unix

package main

import "io/fs"

func asOwner(_ string, f func() error) error { return f() }

func checkWritable(string) error { return nil }

func ownerOf(fs.FileInfo) (uid, gid int) { return -1, -1 }

func chownTree(string, int, int) error { return nil }
