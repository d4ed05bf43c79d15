"""Prepares the pages for Zensical.

The pages are written in GitHub's Markdown. Zensical reads another dialect, which joins a list with the paragraph above it, needs more
indentation, and drops words such as \\<key>. So Zensical gets HTML, with only the headings in Markdown, for its tables of contents.
"""

import html
import posixpath
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from markdown_it import MarkdownIt
from markdown_it.token import Token
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import TextLexer, get_lexer_by_name
from pygments.util import ClassNotFound

from website import SiteError

PARSER = MarkdownIt("commonmark").enable(["table", "strikethrough"])
PICTURES = (".png", ".svg", ".jpg", ".gif", ".webp")


def address(path: str) -> str:
    """Where the site shows a file of the repository."""
    if path.endswith(PICTURES):
        return path
    return re.sub(r"(^|/)README$", r"\1index", path.removesuffix(".md")) + ".html"


def anchor(heading: str, taken: set[str]) -> str:
    """The name that GitHub gives to a heading. Alerts and error messages contain these names."""
    first = name = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
    count = 0
    while name in taken:
        count += 1
        name = f"{first}-{count}"
    taken.add(name)
    return name


def code_block(code: str, language: str = "") -> str:
    try:
        lexer = get_lexer_by_name(language, stripnl=False)
    except ClassNotFound:
        lexer = TextLexer(stripnl=False)
    # Zensical would replace tabs with spaces.
    return highlight(code, lexer, HtmlFormatter(wrapcode=True)).replace("\t", "&#9;")


def links(tokens: list[Token]) -> Iterator[tuple[Token, str]]:
    for token in tokens:
        for child in token.children or []:
            yield from ((child, name) for name in ("href", "src") if name in child.attrs)


class Pages:
    """Writes pages into a folder, together with the other files that they link to."""

    def __init__(self, root: Path, folder: Path) -> None:
        self.root = root
        self.folder = folder

    def add(self, path: str) -> None:
        try:
            tokens = PARSER.parse((self.root / path).read_text("utf-8-sig"))
        except (OSError, UnicodeError) as error:
            raise SiteError(f"{path} is in the navigation, but cannot be read: {error}") from error
        for token, name in links(tokens):
            token.attrs[name] = self.follow(str(token.attrs[name]), path)
        taken: set[str] = set()
        for token, inline in zip(tokens, tokens[1:], strict=False):
            if token.type == "heading_open":
                text = "".join(child.content for child in inline.children or [] if child.type in ("text", "code_inline"))
                token.attrs["id"] = anchor(text, taken)
        blocks = []
        start = depth = 0
        for end, token in enumerate(tokens, 1):
            depth += token.nesting
            if depth == 0:
                blocks.append(self.block(tokens[start:end]))
                start = end
        self.write(path, "\n\n".join(filter(None, blocks)))

    def block(self, tokens: list[Token]) -> str:
        first = tokens[0]
        if first.type == "heading_open":
            parts = re.split(r"(<[^>]*>)", PARSER.renderer.render(tokens[1:2], PARSER.options, {}))
            text = "".join(part if part.startswith("<") else re.sub(r"[\\`*_{}\[\]]", r"\\\g<0>", part) for part in parts)
            return f"{'#' * int(first.tag[1])} {text} {{#{first.attrs['id']}}}"
        for token in tokens:
            if token.type in ("fence", "code_block"):
                token.type, token.content = "html_block", code_block(token.content, token.info.strip().partition(" ")[0])
        # A comment above the first heading would hide the page's title.
        return re.sub(r"(?s)<!--.*?-->", "", PARSER.renderer.render(tokens, PARSER.options, {})).strip()

    def follow(self, link: str, page: str) -> str:
        """Returns the link for the site, and adds its target unless that is a page. links.py reports targets that are missing."""
        parts = urlsplit(link)
        if parts.scheme == "doc":
            parts = parts._replace(scheme="", path=f"{parts.path}.md")
        if parts.scheme or parts.netloc or not parts.path:
            return link
        folder = posixpath.dirname(page)
        path = posixpath.normpath(posixpath.join(folder, unquote(parts.path)).lstrip("/"))
        if path.startswith(".."):
            raise SiteError(f"{page}: {link} leads out of the repository")
        if (self.root / path / "README.md").is_file():
            path = posixpath.normpath(f"{path}/README.md")
        if not path.endswith(".md") and (self.root / path).exists():
            self.add_file(path)
        return parts._replace(path=quote(posixpath.relpath(address(path), folder or "."))).geturl()

    def add_file(self, path: str) -> None:
        """A browser would download most kinds of files, so they become pages. A folder becomes a list of its files."""
        source = self.root / path
        if path.endswith(PICTURES):
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(source, self.folder / path)
            return
        try:
            text = "\n".join(sorted(child.name for child in source.iterdir())) if source.is_dir() else source.read_text("utf-8-sig")
        except UnicodeError as error:
            raise SiteError(f"A page links to {path}, which is neither text in UTF-8 nor a picture ({', '.join(PICTURES)})") from error
        title = f"<code>{html.escape(path)}</code>".replace("_", r"\_")
        self.write(f"{path}.md", f"---\nsearch:\n  exclude: true\n---\n\n# {title}\n\n{code_block(text, source.suffix[1:])}")

    def write(self, path: str, text: str) -> None:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(f"{text}\n", "utf-8")
