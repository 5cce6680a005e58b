package interop

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// A field of a token gets a value. The parts are "header" and "claims".
type field struct {
	part, name string
	value      any
	note       string
}

// absent removes a field.
type absent struct{}

func tokenFields(revision int64) (fields []field) {
	add := func(part, name, note string, values ...any) {
		for _, value := range values {
			fields = append(fields, field{part, name, value, note})
		}
	}
	now := time.Now().Unix()
	// The test takes less than 50 seconds. A leeway of a minute, as libraries have it, would be found.
	add("claims", "exp", "", absent{}, now, now-5, float64(now)+600.5, -1, 1e19, "never", strconv.FormatInt(now+600, 10), nil, []int64{now + 600})
	add("claims", "exp", stricter, 0)
	add("claims", "nbf", "", now, now-5, now+55, now+3600, 0, "0", nil, true)
	add("claims", "nbf", stricter, -1, 1e19)
	add("claims", "iat", "", now, now+3600, "today")
	for _, name := range []string{"iss", "sub", "aud", "jti", "other"} {
		add("claims", name, "", "text", 7, nil)
	}
	add("claims", "aud", "", []string{"a", "b"})
	add("claims", "username", "", absent{}, "", "nobody", "Root", 7, nil)
	add("claims", "revision", "", absent{}, revision-1, revision+1, "1", nil)
	add("claims", "revision", stricter, 0, float64(revision)+0.5, -1)
	add("header", "alg", "", absent{}, "none", "HS256", "RS256", "ES256", 7)
	add("header", "typ", "", absent{}, "other")
	add("header", "kid", "", "key")
	add("header", "crit", stricter, []string{"other"})
	return fields
}

// generateToken returns a token of root with these fields, which may also be damaged.
func generateToken(random *rand.Rand, method jwt.SigningMethod, key any, revision int64, fields []field) (token, description string) {
	parts := map[string]object{
		"header": {"alg": method.Alg(), "typ": "JWT"},
		"claims": {"username": "root", "revision": revision, "exp": time.Now().Unix() + 600},
	}
	for _, f := range fields {
		parts[f.part][f.name] = f.value
		if _, isAbsent := f.value.(absent); isAbsent {
			delete(parts[f.part], f.name)
		}
		description += f.note
	}
	encode := base64.RawURLEncoding.EncodeToString
	header, claims := must(json.Marshal(parts["header"])), must(json.Marshal(parts["claims"]))
	description += string(header) + string(claims)
	message := encode(header) + "." + encode(claims)
	signature := must(method.Sign(message, key))
	switch random.Intn(20) {
	case 0:
		signature[random.Intn(len(signature))] ^= 1
		description += " with a wrong signature"
	case 1:
		signature = nil
		description += " without a signature"
	case 2:
		message += "." + encode(claims)
		signature = must(method.Sign(message, key))
		description += " with four parts"
	}
	return message + "." + encode(signature), description
}

// createKey returns a key for this algorithm, and the option that names it in one of the usual formats.
func createKey(t *testing.T, random *rand.Rand, algorithm string) (key any, option string) {
	write := func(option string, content []byte) string {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return option + "=" + path
	}
	var signer crypto.Signer
	var traditional *pem.Block
	switch algorithm[:2] {
	case "HS":
		return []byte("a secret\n"), write("priv-key", []byte("a secret\n"))
	case "RS", "PS":
		key := must(rsa.GenerateKey(cryptorand.Reader, 2048))
		signer, traditional = key, &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
	case "ES":
		curves := map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()}
		key := must(ecdsa.GenerateKey(curves[algorithm], cryptorand.Reader))
		signer, traditional = key, &pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(key))}
	default:
		_, signer, _ = ed25519.GenerateKey(nil)
	}
	switch format := random.Intn(3); {
	case format == 0:
		public := &pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(signer.Public()))}
		return signer, write("pub-key", pem.EncodeToMemory(public))
	case format == 1 && traditional != nil:
		return signer, write("priv-key", pem.EncodeToMemory(traditional))
	}
	private := &pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(signer))}
	return signer, write("priv-key", pem.EncodeToMemory(private))
}

func TestTokensAreJudgedAsInEtcd(t *testing.T) {
	for number, algorithm := range strings.Fields("HS256 HS384 HS512 RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA") {
		t.Run(algorithm, func(t *testing.T) {
			random := rand.New(rand.NewSource(*seed + int64(number)))
			method := jwt.GetSigningMethod(algorithm)
			key, option := createKey(t, random, algorithm)
			p := startPair(t, "http", "--auth-token", "jwt,sign-method="+algorithm+","+option)
			p.enableAuth()
			decisions := tally{t: t}
			compare := func(token, description string) {
				for _, path := range []string{"kv/range", "auth/user/list"} {
					decisions.compare(p, path+" "+description, func(s server) bool { return s.call(path, object{"key": "aw=="}, token) != nil })
				}
			}
			for _, issuer := range []server{p.etcd, p.driftless} {
				token := issuer.logIn("root", "secret")
				if (token != "") != strings.HasPrefix(option, "priv-key") {
					t.Fatalf("%s with %s issues the token %q", issuer.url, option, token)
				}
				compare(token, "the token of "+issuer.url)
			}
			// The user, the role and the grant each add one.
			const revision = 4
			fields := tokenFields(revision)
			for _, f := range fields {
				applied := []field{f}
				if random.Intn(4) == 0 {
					applied = append(applied, fields[random.Intn(len(fields))])
				}
				compare(generateToken(random, method, key, revision, applied))
			}
			decisions.expectBoth(len(fields) / 4)
		})
	}
}

func TestPasswordsAreJudgedAsInEtcd(t *testing.T) {
	p := startPair(t, "http")
	p.enableAuth()
	long := strings.Repeat("x", 72)
	passwords := []string{"", "a", "a\x00", "a\x00a", "\x00", long[1:], long, long + "y"}
	decisions := tally{t: t}
	number := 0
	for _, hasNone := range []bool{false, true} {
		for _, first := range passwords {
			for _, changes := range [][]string{nil, {""}, {"a"}, {"", "a"}, {long + "y"}} {
				number++
				name := fmt.Sprint("user", number)
				for _, s := range []server{p.etcd, p.driftless} {
					root := s.logIn("root", "secret")
					s.call("auth/user/add", object{"name": name, "password": first, "options": object{"no_password": hasNone}}, root)
					for _, password := range changes {
						s.call("auth/user/changepw", object{"name": name, "password": password}, root)
					}
				}
				for _, tried := range passwords {
					description := fmt.Sprintf("%q for a user with %q (no_password: %t), changed to %q", tried, first, hasNone, changes)
					// The hash cannot tell zero bytes from the empty password, which is the difference empty-password.
					if strings.Trim(tried, "\x00") == "" {
						description += stricter
					}
					decisions.compare(p, description, func(s server) bool { return s.logIn(name, tried) != "" })
				}
			}
		}
	}
	decisions.expectBoth(20)
}
