// Package accesspages has the console's pages for users, ACLs and quotas. Users and ACLs go through
// package setup, like the commands "user", "allow", "deny", "revoke" and "why".
//
//   - The broker authorizes each request, so a caller needs the same rights as for a command.
//   - A password is accepted only in the body of a POST. A generated one appears only in the
//     response to that POST.
//   - No action takes from its caller the rights that are needed to undo it.
package accesspages
