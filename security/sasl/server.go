package sasl

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"oncelog/config"
)

// The names of the mechanisms.
const (
	Plain       = "PLAIN"
	ScramSHA256 = "SCRAM-SHA-256"
	ScramSHA512 = "SCRAM-SHA-512"
	OAuthBearer = "OAUTHBEARER"
)

const (
	supported   = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
	javaPackage = "org.apache.kafka.common.security."
	handlerKey  = "sasl.server.callback.handler.class"
	// maxMillis is about 35 years. It stands for longer times, which could overflow a Duration.
	maxMillis = 1 << 40
)

// Credential is what SCRAM stores of a password.
type Credential struct {
	Salt, StoredKey, ServerKey []byte
	Iterations                 int32
}

// Token is a delegation token.
type Token struct {
	Owner  string // a user name, without "User:"
	HMAC   []byte
	Expiry time.Time
}

// Credentials supplies the current users and tokens. It must be safe for concurrent use. Mechanisms
// are numbered as in the protocol: 1 is SHA-256 and 2 is SHA-512.
type Credentials interface {
	Scram(user string, mechanism int8) (Credential, bool)
	// AllScram yields the credentials in a stable order. Every login reads the first few.
	AllScram(mechanism int8) iter.Seq[Credential]
	// Token returns a token, even if it has expired.
	Token(id string) (Token, bool)
	// Seed returns the key for the salts of unknown users. It should survive restarts and be
	// unknown to unauthenticated clients. It must not depend on a password, which the salts would
	// help to guess.
	Seed() []byte
}

// Overlaps is implemented by Credentials whose users may have two passwords.
type Overlaps interface {
	// PreviousScram returns a credential that is still valid. It has the salt and the iterations
	// of the current one.
	PreviousScram(user string, mechanism int8) (Credential, bool)
}

// withPrevious returns a user's current credential, and then any other that is valid.
func withPrevious(all Credentials, user string, mechanism int8, current Credential) []Credential {
	if overlaps, ok := all.(Overlaps); ok {
		if previous, ok := overlaps.PreviousScram(user, mechanism); ok {
			return []Credential{current, previous}
		}
	}
	return []Credential{current}
}

// Identity is the result of a login.
type Identity struct {
	User   string    // without "User:"
	Expiry time.Time // zero if the credential does not expire
	Token  bool      // the credential is a delegation token

	TokenID   string
	StoredKey string // of the SCRAM password that the user has proved, if any
}

// Exchange is the server's side of one login. It is not safe for concurrent use.
type Exchange interface {
	// Step answers a message, which it does not retain. The login ends with done or an error.
	Step(ctx context.Context, message []byte) (reply []byte, done bool, err error)
	// Identity is zero until Step has returned done.
	Identity() Identity
}

// step is a state of a mechanism.
type step func(ctx context.Context, message string) (outcome, error)

// outcome has either the next state or an identity.
type outcome struct {
	reply    string
	next     step
	identity Identity
}

type exchange struct{ outcome }

func (e *exchange) Identity() Identity { return e.identity }

func (e *exchange) Step(ctx context.Context, message []byte) (_ []byte, done bool, err error) {
	if e.next == nil {
		return nil, false, errors.New("the login has ended")
	}
	e.outcome, err = e.next(ctx, string(message))
	if err != nil {
		e.outcome = outcome{}
		return nil, false, err
	}
	return []byte(e.reply), e.next == nil, nil
}

// refusal is an error for which Kafka has a specific message.
type refusal struct{ message, reason string }

func (r *refusal) Error() string { return r.reason }

var errAuthorizationID = &refusal{
	"Authentication failed: Client requested an authorization id that is different from username",
	"the authorization id is not the user name",
}

// Message returns the text that the peer receives for an error of Step.
func Message(err error, mechanism string, reauthentication bool) string {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.message
	}
	during := "authentication"
	if reauthentication {
		during = "re-authentication"
	}
	return "Authentication failed during " + during +
		" due to invalid credentials with SASL mechanism " + mechanism
}

// wrongPassword omits an unknown name, which may be a password in the wrong field.
func wrongPassword(user string, known bool) error {
	if !known {
		return errors.New("unknown user")
	}
	return fmt.Errorf("wrong password for user %.64q", user)
}

// Server holds the mechanisms of one listener. It is safe for concurrent use.
type Server struct {
	first map[string]step // by mechanism
	plain plainUsers
	keys  *keySet // nil without signed tokens
}

// NewServer returns the server of a listener, or an error if it cannot honor the settings. It reads
// the JAAS file and fetches the identity provider's keys, if they are configured.
func NewServer(
	cfg *config.Broker, listener string, credentials Credentials, log *slog.Logger,
) (*Server, error) {
	s := &Server{first: map[string]step{}}
	names := cfg.ForListener(listener).List("sasl.enabled.mechanisms")
	if len(names) == 0 {
		return nil, errors.New("sasl.enabled.mechanisms is empty: choose from " + supported)
	}
	log = log.With("listener", listener)
	for _, name := range names {
		err := s.enable(cfg.ForMechanism(listener, name), name, credentials, log)
		if err != nil {
			s.Close()
			return nil, fmt.Errorf("SASL mechanism %s: %w", name, err)
		}
	}
	return s, nil
}

func (s *Server) enable(
	cfg *config.Broker, name string, credentials Credentials, log *slog.Logger,
) error {
	if loginModules[name] == "" {
		return errors.New("not supported: set sasl.enabled.mechanisms to " + supported)
	}
	if cfg.String(jaasKey) != serverLine(cfg, name) {
		log.Warn(cfg.Key(jaasKey) + " is ignored: name it " + serverLineKey(cfg, name))
	}
	options, err := serverOptions(cfg, name)
	if err != nil {
		return err
	}
	switch name {
	case Plain:
		if options == nil {
			return fmt.Errorf(`no users: set %s=%s required user_NAME="PASSWORD";`,
				serverLineKey(cfg, name), loginModules[Plain])
		}
		s.plain = newPlainUsers(options)
		if len(s.plain) == 0 {
			log.Warn("nobody can log in with PLAIN: its JAAS settings have no user_NAME option")
		}
		s.first[name] = s.plain.login
		return checkClass(cfg, handlerKey, "plain.internals.PlainServerCallbackHandler")
	case OAuthBearer:
		v, err := newValidator(cfg, options, log)
		if err != nil {
			return err
		}
		s.first[name] = v.login
		s.keys = v.keys
		return nil
	default:
		s.first[name] = (&scramServer{hash: scramHashes[name], credentials: credentials}).login
		return checkClass(cfg, handlerKey, "scram.internals.ScramServerCallbackHandler")
	}
}

// checkClass refuses a Java class other than those of Kafka whose behavior is built in.
func checkClass(cfg *config.Broker, key string, builtIn ...string) error {
	class := cfg.String(key)
	name, kafkas := strings.CutPrefix(class, javaPackage)
	if class == "" || kafkas && slices.Contains(builtIn, name) {
		return nil
	}
	return fmt.Errorf("%s: this broker cannot run the Java class %s", key, class)
}

// Mechanisms returns the enabled mechanisms, sorted.
func (s *Server) Mechanisms() []string { return slices.Sorted(maps.Keys(s.first)) }

// Start begins a login. It returns nil if the mechanism is not enabled.
func (s *Server) Start(mechanism string) Exchange {
	if first := s.first[mechanism]; first != nil {
		return &exchange{outcome{next: first}}
	}
	return nil
}

// Close cancels a running fetch of keys and waits for it. Logins may continue with the known keys.
func (s *Server) Close() {
	if s.keys != nil {
		s.keys.close()
	}
}
