// Command matrix writes what the suites of tests/suites/run found into docs/compatibility.md: tables of the programs, the suites, the clients and
// what they can do, and the exceptions. It replaces what stands between two comments there, and nothing else:
//
//	go run ./tests/suites/matrix [RESULTS]
//
// RESULTS is the folder with the results of the last run of each suite, by default the one where tests/suites/run puts them.
// A suite without results there keeps the rows that the page has, and with them its revision.
package main
