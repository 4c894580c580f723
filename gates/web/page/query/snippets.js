// Configuration and client code that subscribe to a query. The query is quoted, so that no text in it can end its string.

/** Return [{ id, title, hint, code }, ...]. With `needsToken`, the code has a place for credentials, but never the page's token. */
export function buildSnippets({ sparql, title, brokerUrl, needsToken }) {
  const outputName =
    title
      .normalize("NFD")
      .replace(/\p{M}/gu, "")
      .toLowerCase()
      .match(/[a-z0-9]+/g)
      ?.slice(0, 4)
      .join("-")
      .slice(0, 40) ?? "alert";
  const url = JSON.stringify(brokerUrl);
  return [
    {
      id: "webhook",
      title: "Webhook",
      hint: "Add this to the broker's configuration file, fill in your URL, and run triplewire reload. The broker then posts each change there.",
      code: `[outputs.${outputName}]\nurl = "https://example.org/your-webhook"\nquery = ${tripleQuote(sparql)}\n`,
    },
    {
      id: "python",
      title: "Python",
      hint: "This program prints the current rows, and then each change.",
      code: `from triplewire.clients import connect

QUERY = ${tripleQuote(sparql)}

with connect(${url}${needsToken ? ', identity="YOUR_IDENTITY"' : ""}) as app:
    for change in app.follow(QUERY):
        for row in change.removed:
            print("-", row)
        for row in change.added:
            print("+", row)
`,
    },
    {
      id: "javascript",
      title: "JavaScript",
      hint: "This module is for a web page whose origin the broker allows.",
      code: `import { Triplewire } from ${JSON.stringify(`${brokerUrl}/triplewire.js`)};

const query = \`${sparql.replace(/[\\`$]/g, "\\$&").replace(/<(?=\/|!--)/g, "<\\")}\`;

const broker = new Triplewire(${url}${needsToken ? ', { token: "YOUR_TOKEN" }' : ""});
broker.subscribe(query, ({ added, removed }) => console.log(added, removed));
`,
    },
  ];
}

/** Quote a text as a multi-line string that is valid in both TOML and Python. */
function tripleQuote(text) {
  const escaped = text
    .replace(/\\|"(?="")/g, "\\$&")
    .replace(/[\x00-\x08\x0b-\x1f\x7f]/g, character => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);
  return `"""\n${escaped}\n"""`;
}
