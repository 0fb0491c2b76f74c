// Command matrix writes the results of tests/suites/run to docs/compatibility.md, as tables of
// programs, suites, clients and exceptions. It replaces only the text between two marker comments.
//
//	go run ./tests/suites/matrix [RESULTS]
//
// RESULTS is the directory of result files, by default the one that tests/suites/run writes. A
// suite without results keeps its existing rows.
package main
