// Package console tests the console of the real binary as a whole.
//
//	tests/console/run [DIRECTORY]                    a browser walks every page and button
//	go test ./tests/console -bench . -benchtime 5x   every page with 10,000 topics, 5,000 groups
//
// Both find the pages by following links, so a new page needs no entry here. A form needs one in
// crawl.js if its default values are not valid. records.js follows a story instead, because search
// and live tail need events at the right moments.
package console
