"""Tests of `e2d.formats.fields`."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument


class FieldsTests(SynchronousTestCase):
    """The four ways to ask for a field."""

    fields = Fields({"null": None, "true": True, "inner": {"ids": ["1f", "01"]}})

    def refusal(self, *call) -> str:
        """Why a call is refused."""
        return str(self.assertRaises(InvalidDocument, *call))

    def test_required(self) -> None:
        """A field that may be null must still be there."""
        nullable = check.nullable(check.integer)
        self.assertIsNone(self.fields.required("null", nullable))
        self.assertIn("missing", self.refusal(self.fields.required, "no", nullable))

    def test_get(self) -> None:
        """The default stands for a missing field, not for null."""
        self.assertEqual(self.fields.get("no", check.integer, 7), 7)
        self.assertIn("'null'", self.refusal(self.fields.get, "null", check.integer, 7))

    def test_optional(self) -> None:
        """Null is accepted, but true is not a number."""
        self.assertIsNone(self.fields.optional("null", check.integer))
        self.refusal(self.fields.optional, "true", check.integer)

    def test_if_valid(self) -> None:
        """An invalid field counts as missing."""
        self.assertIsNone(self.fields.if_valid("true", check.integer))
        self.assertIs(self.fields.if_valid("true", check.boolean), True)

    def test_nested(self) -> None:
        """A refusal names the innermost field, and what is expected of it."""

        def inner(value: object) -> object:
            return Fields(value).required("ids", check.list_of(check.etcd_id))

        refusal = self.refusal(self.fields.required, "inner", inner)
        self.assertRegex(refusal, "^'ids' .* list .* hexadecimal")

    def test_parse_json(self) -> None:
        """Size and depth are limited."""
        self.assertEqual(check.parse_json(b"[1]", 3), [1])
        self.assertIn("2 bytes", self.refusal(check.parse_json, b"[1]", 2))
        self.assertIn("JSON", self.refusal(check.parse_json, b"[" * 10**5, 10**5))
