//go:build !unix

package main

func asOwner(_ string, f func() error) error { return f() }

func checkWritable(string) error { return nil }
