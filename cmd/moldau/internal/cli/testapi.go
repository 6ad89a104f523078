package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/testapi"
	"github.com/moldau-broker/moldau/internal/apischema"
)

const testSummary = "Control a broker started with --test-api: inject faults, wait, reset"

// testAPICommand returns the command `moldau test`. The subcommands are built only when that command
// runs. This saves startup time and memory when the same binary runs as a broker.
func testAPICommand() *cobra.Command {
	run := func(cmd *cobra.Command, args []string) error {
		root := &cobra.Command{Use: cmd.Root().Use, SilenceUsage: true, SilenceErrors: true}
		root.AddCommand(buildTestAPICommandTree())
		root.SetFlagErrorFunc(cmd.FlagErrorFunc())
		root.SetOut(cmd.OutOrStdout())
		root.SetArgs(append([]string{"test"}, args...))
		return root.ExecuteContext(cmd.Root().Context())
	}
	cmd := &cobra.Command{Use: "test", Short: testSummary, DisableFlagParsing: true, RunE: run}
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { _ = run(cmd, nil) }) // Printing help does not fail.
	return cmd
}

// buildTestAPICommandTree returns a command for each operation of the test API.
func buildTestAPICommandTree() *cobra.Command {
	test := newParentCommand("test", testSummary)
	test.Annotations = map[string]string{takesEmptyValues: "yes"} // They go to the API as they are.
	test.Long = testSummary + ".\n\nEach command prints the JSON response. See\n" + DocsURL + "docs/reference/test-api.md"
	address := test.PersistentFlags().String("admin", "127.0.0.1:"+testapi.DefaultPort,
		"`HOST:PORT` of the broker's admin listener; MOLDAU_ADMIN sets the default")
	*address = cmp.Or(os.Getenv("MOLDAU_ADMIN"), *address)
	refuseSecondValue(test.PersistentFlags().Lookup("admin"))
	parents := map[string]*cobra.Command{"": test}
	for name, summary := range map[string]string{
		"topics": "Create, show and delete topics", "wait": "Wait for topics, records, groups, transactions or nodes",
		"faults": "Inject a fault into client requests, or observe them", "snapshots": "Save, restore and fork the data", "clusters": "Run additional clusters",
	} {
		parents[name] = newParentCommand(name, summary)
		test.AddCommand(parents[name])
	}
	for _, op := range testapi.Operations() {
		parent, name, nested := strings.Cut(op.Command, " ")
		if !nested {
			parent, name = "", parent
		}
		parents[parent].AddCommand(testAPIOperationCommand(name, op, address))
	}
	return test
}

// testAPIOperationCommand builds the CLI command for a test API operation. Required input fields become
// positional arguments, and the others become flags. If the last required field is a list, it takes
// all remaining arguments.
func testAPIOperationCommand(name string, op *testapi.Operation, address *string) *cobra.Command {
	input, required := map[string]any{}, op.Input.Required
	cmd := &cobra.Command{Use: name, Short: op.Summary, Long: op.Summary + ".\n"}
	takesList := false
	for _, field := range required {
		f := &testAPIParameterFlag{input, field, op.Input.Properties[field]}
		placeholder := strings.ToUpper(toFlagName(field))
		cmd.Use, takesList = cmd.Use+" "+placeholder, f.schema.HasType("array")
		if help := f.helpText(); help != "" {
			cmd.Long += "\n" + placeholder + ": " + help
		}
	}
	for field, property := range op.Input.Properties {
		if f := (&testAPIParameterFlag{input, field, property}); !slices.Contains(required, field) {
			if defined := cmd.Flags().VarPF(f, toFlagName(field), "", f.helpText()); property.HasType("boolean") {
				defined.NoOptDefVal = "true"
			}
		}
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) < len(required) || len(args) > len(required) && !takesList {
			return usageErrorf("use %s; see %s --help", cmd.UseLine(), cmd.CommandPath())
		}
		for i, arg := range args {
			field := required[min(i, len(required)-1)]
			if err := (&testAPIParameterFlag{input, field, op.Input.Properties[field]}).Set(arg); err != nil {
				return &UsageError{err}
			}
		}
		req, err := buildTestAPIRequest(cmd.Context(), *address, op, input)
		if err != nil {
			return usageErrorf("--admin %s: %w", *address, err)
		}
		return sendTestAPIRequest(req, cmd.OutOrStdout())
	}
	return cmd
}

// toFlagName converts timeoutMs to timeout-ms.
func toFlagName(field string) string {
	return strings.ToLower(regexp.MustCompile(`[A-Z]`).ReplaceAllString(field, "-$0"))
}

// testAPIParameterFlag sets one field of an operation's input. It implements pflag.Value. The server validates the value.
type testAPIParameterFlag struct {
	input  map[string]any
	name   string
	schema *apischema.Schema
}

func (f *testAPIParameterFlag) helpText() string {
	const maxListedValues = 10
	help := f.schema.Description
	switch s := f.schema; {
	case s.Enum != nil && len(s.Enum) <= maxListedValues:
		help += " One of " + strings.Join(s.Enum, ", ") + "."
	case s.HasType("object"):
		help += " A JSON object, or NAME=VALUE (may be repeated)."
	case s.HasType("array") && s.Items.HasType("object"):
		help += " A JSON object (may be repeated)."
		if s.Items.Properties != nil {
			help += " Its fields: " + strings.Join(slices.Sorted(maps.Keys(s.Items.Properties)), ", ") + "."
		}
	case s.HasType("array"):
		help += " Separated by commas."
	}
	return strings.TrimSpace(help)
}

// Type implements pflag.Value.
func (f *testAPIParameterFlag) Type() string {
	return strings.Replace(f.schema.Types[0], "boolean", "bool", 1)
}

// String returns the default value.
func (f *testAPIParameterFlag) String() string { return fmt.Sprint(cmp.Or[any](f.schema.Default, "")) }

// Set implements pflag.Value.
func (f *testAPIParameterFlag) Set(text string) error {
	list, _ := f.input[f.name].([]any)
	values, isMap := f.schema.Additional.(*apischema.Schema)
	switch {
	case f.schema.HasType("array") && f.schema.Items.HasType("object"):
		f.input[f.name] = append(list, f.schema.Items.ParseParameter(text))
	case f.schema.HasType("array"):
		for item := range strings.SplitSeq(text, ",") {
			list = append(list, f.schema.Items.ParseParameter(item))
		}
		f.input[f.name] = list
	case isMap && !strings.HasPrefix(text, "{"):
		key, value, ok := strings.Cut(text, "=")
		if !ok {
			return errors.New("use the form NAME=VALUE")
		}
		object, ok := f.input[f.name].(map[string]any)
		if !ok {
			object = map[string]any{}
		}
		object[key], f.input[f.name] = values.ParseParameter(value), object
	case f.input[f.name] != nil:
		return errGivenTwice
	default:
		f.input[f.name] = f.schema.ParseParameter(text)
	}
	return nil
}

func buildTestAPIRequest(ctx context.Context, address string, op *testapi.Operation, input map[string]any) (*http.Request, error) {
	path, query, fields := op.Path, url.Values{}, map[string]any{}
	for name, value := range input {
		switch op.InputFieldLocation(name) {
		case testapi.InPath:
			path = strings.Replace(path, "{"+name+"}", url.PathEscape(fmt.Sprint(value)), 1)
		case testapi.InQuery:
			query.Set(name, fmt.Sprint(value))
		default:
			fields[name] = value
		}
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	target := "http://" + strings.TrimPrefix(address, "http://") + testapi.BasePath + path + "?" + query.Encode()
	return http.NewRequestWithContext(ctx, op.Method, target, bytes.NewReader(body))
}

// sendTestAPIRequest sends a request to the test API and prints the response. If a wait operation
// times out, it prints the last state that the server observed.
func sendTestAPIRequest(req *http.Request, out io.Writer) error {
	const hint = "start the broker with `moldau serve --test-api`, or name its admin listener by --admin"
	req.Close = true
	if token := os.Getenv(testapi.TokenVariable); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("%w; %s", err, hint)
	}
	defer resp.Body.Close()
	var result json.RawMessage
	failure := testapi.ErrorResponse{Seen: &result}
	var body any = &failure
	if resp.StatusCode == http.StatusOK {
		body = &result
	}
	if err := json.NewDecoder(resp.Body).Decode(body); err != nil {
		return fmt.Errorf("%s has no test API (%s); %s", req.Host, resp.Status, hint)
	}
	if result != nil {
		err = writeJSON(out, result)
	}
	switch resp.StatusCode {
	case http.StatusOK:
		return err
	case http.StatusBadRequest:
		return &UsageError{errors.New(failure.Message)}
	case http.StatusNotFound:
		return &NotFoundError{failure.Message}
	}
	return errors.New(failure.Message)
}
