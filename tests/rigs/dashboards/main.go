// Decodes dashboards strictly with the types of Grafana's SDK: unknown or missing fields are errors.
package main

import (
	"fmt"
	"os"

	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

func check(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var decoded dashboard.Dashboard
	// The decoder reports success as an empty list of errors.
	if err := decoded.UnmarshalJSONStrict(text); err != nil && err.Error() != "" {
		return err
	}
	return decoded.Validate()
}

func main() {
	plugins.RegisterDefaultPlugins()
	status := 0
	for _, path := range os.Args[1:] {
		if err := check(path); err != nil {
			fmt.Printf("%s:\n%v\n", path, err)
			status = 1
		} else {
			fmt.Printf("%s: ok\n", path)
		}
	}
	os.Exit(status)
}
