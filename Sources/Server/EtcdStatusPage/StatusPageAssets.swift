// The style and the script of the status page, and the fields that forbid the browser everything else.

import EtcdBase
import EtcdCredentials

enum StatusPageAssets {
    /// The fields of the response. The policy allows exactly this style and this script, by their hashes, and loads nothing from
    /// other hosts. So even a name that got into the page as HTML could not run anything.
    static let fields: [(String, String)] = [
        ("Content-Type", "text/html; charset=utf-8"),
        ("Content-Security-Policy", policy),
        ("X-Content-Type-Options", "nosniff"),
        ("Referrer-Policy", "no-referrer"),
        ("Cross-Origin-Resource-Policy", "same-origin"),
        ("Cache-Control", "no-store"),
    ]

    private static let policy = [
        "default-src 'none'",
        "style-src '\(hash(of: style))'", "script-src '\(hash(of: script))'", "connect-src 'self'", "img-src data:",
        "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'",
    ].joined(separator: "; ")

    private static func hash(of part: HTML) -> String {
        var hash = SHA256Hash()
        Array(part.text.utf8).withUnsafeBytes { hash.update($0) }
        return "sha256-" + Base64.encode(hash.finish())
    }

    /// A drawing of 24 by 24 units in the colour of the text. The text beside it says the same.
    static func icon(_ shapes: HTML) -> HTML { "<svg class=\"icon\" viewBox=\"0 0 24 24\" aria-hidden=\"true\">\(shapes)</svg>" }

    /// Fetches the page again every ten seconds, and replaces its content.
    static let script: HTML = #"""

        "use strict";
        (() => {
          const note = document.createElement("span"), button = document.createElement("button");
          let isPaused = false;
          const show = (text) => { if (note.textContent !== text) note.textContent = text; };
          const showState = () => {
            button.textContent = isPaused ? "Continue" : "Pause";
            show(isPaused ? "Updates are paused." : "Updated every 10 seconds.");
          };
          const update = async () => {
            const main = document.querySelector("main");
            // A command that is being copied and a link with the focus stay where they are.
            const isUsed = !getSelection().isCollapsed || main.contains(document.activeElement);
            if (isPaused || document.hidden || isUsed) return;
            try {
              const response = await fetch(location.href, { cache: "no-store", signal: AbortSignal.timeout(8000) });
              if (!response.ok) throw new Error(response.statusText);
              const page = new DOMParser().parseFromString(await response.text(), "text/html");
              main.replaceWith(document.adoptNode(page.querySelector("main")));
              document.querySelector("link").href = page.querySelector("link").href;
              document.title = page.title;
              document.body.classList.remove("old");
              showState();
            } catch {
              document.body.classList.add("old");
              show("This member does not respond. What you see is old.");
            }
          };
          button.type = "button";
          button.addEventListener("click", () => { isPaused = !isPaused; showState(); update(); });
          document.addEventListener("visibilitychange", update);
          document.getElementById("updates").append(note, " ", button);
          showState();
          setInterval(update, 10000);
        })();

        """#

    static let style: HTML = """

        :root {
          color-scheme: light dark;
          --ground: #fbfbf9; --raised: #f1f1ed; --rule: #d9d9d3; --text: #1d1f21; --quiet: #5a5e64;
          --first: #0b62b8; --second: #b4500b; --good: #14713f; --warning: #8f5600; --bad: #b3261e;
        }
        @media (prefers-color-scheme: dark) {
          :root {
            --ground: #141618; --raised: #1f2225; --rule: #363a3f; --text: #e6e7e8; --quiet: #a4a9b0;
            --first: #77b5f2; --second: #f0a35e; --good: #74cf9b; --warning: #efbf5d; --bad: #ff9a90;
          }
        }
        * { box-sizing: border-box; }
        body {
          max-width: 68rem; margin: 0 auto; padding: 1.25rem; background: var(--ground); color: var(--text);
          font: 1rem/1.5 system-ui, -apple-system, "Segoe UI", Roboto, "Noto Sans", sans-serif; font-variant-numeric: tabular-nums;
          overflow-wrap: anywhere;
        }
        h1, h2, h3, p, dl, dd, ul, figure { margin: 0; padding: 0; }
        h1 { font-size: 1.75rem; line-height: 1.2; font-weight: 600; }
        h2 { font-size: 1.125rem; font-weight: 600; margin: 2.5rem 0 .75rem; }
        h3, figcaption { font-size: 1rem; font-weight: 600; }
        small { display: block; font-size: .8125rem; font-weight: 400; color: var(--quiet); }
        a { color: var(--first); }
        header { color: var(--quiet); }
        header strong { color: var(--text); }
        footer, .note { margin-top: 1rem; font-size: .8125rem; color: var(--quiet); }
        footer { margin-top: 2.5rem; padding-top: .75rem; border-top: 1px solid var(--rule); }
        #updates { float: right; margin-left: 1rem; font-size: .8125rem; color: var(--quiet); }
        #updates:empty { display: none; }
        button {
          font: inherit; color: var(--text); background: var(--raised); border: 1px solid var(--quiet); border-radius: .25rem;
          padding: .125rem .625rem; cursor: pointer;
        }
        .old #updates {
          float: none; position: sticky; top: 0; margin: 0 0 .5rem; padding: .5rem; font-size: 1rem; color: var(--ground);
          background: var(--bad);
        }
        .old main { opacity: .55; }

        .state { display: flex; align-items: center; gap: 1rem; margin: 1.5rem 0 1.75rem; }
        .icon { flex: none; width: 3rem; height: 3rem; fill: currentColor; }
        .icon path { fill: none; stroke: var(--ground); stroke-width: 2.25; stroke-linecap: round; stroke-linejoin: round; }
        .icon .shape { fill: currentColor; stroke: none; }
        .state.healthy .icon { color: var(--good); }
        .state.attention .icon { color: var(--warning); }
        .state.impaired .icon { color: var(--bad); }

        .findings { list-style: none; display: grid; gap: .75rem; }
        .findings li {
          padding: .875rem 1rem; background: var(--raised); border-left: .25rem solid var(--quiet); border-radius: .25rem;
        }
        .findings .critical { border-color: var(--bad); }
        .findings .warning { border-color: var(--warning); }
        .label { color: var(--quiet); }
        .label::after { content: ":"; }
        .critical .label { color: var(--bad); }
        .warning .label { color: var(--warning); }
        pre { margin: .5rem 0 0; white-space: pre-wrap; }
        code { font: .875rem/1.6 ui-monospace, "SF Mono", Menlo, Consolas, "DejaVu Sans Mono", monospace; user-select: all; }

        dl { display: grid; grid-template-columns: repeat(auto-fit, minmax(12rem, 1fr)); gap: 1.25rem; margin-top: 2rem; }
        dl div { padding-top: .5rem; border-top: 1px solid var(--rule); }
        dt { font-size: .875rem; color: var(--quiet); }
        dd { font-size: 1.5rem; line-height: 1.35; font-weight: 600; }
        .bar { display: block; width: 100%; height: .375rem; margin-top: .375rem; fill: var(--rule); }
        .bar .used { fill: var(--first); }

        table { width: 100%; border-collapse: collapse; }
        th, td { padding: .5rem .75rem .5rem 0; text-align: left; vertical-align: top; border-bottom: 1px solid var(--rule); }
        thead th { font-size: .8125rem; font-weight: 400; color: var(--quiet); }
        .lost { color: var(--bad); }

        .charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 26rem), 1fr)); gap: 2rem 2.5rem; }
        .plot { display: flex; gap: .5rem; margin-top: .5rem; }
        .scale {
          flex: none; width: 3.75rem; display: flex; flex-direction: column; justify-content: space-between; text-align: right;
        }
        .scale, .times { font-size: .75rem; line-height: 1; color: var(--quiet); }
        .plot svg { flex: 1; min-width: 0; height: 7rem; overflow: visible; }
        figure path {
          fill: none; stroke-width: 2; stroke-linejoin: round; stroke-linecap: round; vector-effect: non-scaling-stroke;
        }
        .grid { stroke: var(--rule); stroke-width: 1; }
        .first { stroke: var(--first); }
        .second { stroke: var(--second); stroke-dasharray: 1 5; }
        .limit { stroke: var(--bad); stroke-width: 1; }
        .times { display: flex; justify-content: space-between; margin: .375rem 0 .25rem 4.25rem; }
        figure table { font-size: .875rem; }
        .usage { align-self: start; }
        .charts th, .charts td { padding: .25rem 0; font-weight: 400; }
        .charts tr > :not(:first-child) { text-align: right; width: 6rem; }
        .charts tbody .line { padding-left: 2rem; }
        .key { width: 1.5rem; height: .5rem; margin: 0 .5rem 0 -2rem; }

        @media (max-width: 44rem) {
          body { padding: 1rem; }
          #updates { float: none; margin: 0 0 .5rem; }
          dl { grid-template-columns: 1fr 1fr; }
          .charts tr > :not(:first-child) { width: 4.75rem; }
          .members thead { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
          .members tr { display: block; padding: .625rem 0; border-bottom: 1px solid var(--rule); }
          .members th, .members td { display: flex; gap: 1rem; padding: .125rem 0; border: 0; }
          .members th { display: block; }
          .members td::before { content: attr(data-label); flex: none; width: 6rem; color: var(--quiet); }
        }

        """
}
