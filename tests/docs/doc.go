// Package docs tests the manual: its links, its versions, and the generated pages for metrics and
// settings, which make docs rewrites. These tests link no broker.
//
// With the tag interop, and without the race detector, it also runs the commands that README.md,
// docs/start.md and docs/install.md show. That needs bash, curl and git:
//
//	go test -tags interop ./tests/docs
//
// This takes the picture in README.md again, with chromium and pngquant:
//
//	go test -tags browser ./tests/docs -run TestScreenshot -screenshot
package docs
