package minikafka.junit;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A value in the JSON output of a command. A library for this could conflict with the application's.
 *
 * @param scalar the text of a string, number or boolean, and otherwise null
 * @param items the elements of an array
 * @param fields the members of an object
 */
record Json(String scalar, List<Json> items, Map<String, Json> fields) {
    /** A string, a bracket or a literal. Valid JSON can be read without its commas and colons. */
    private static final Pattern TOKEN = Pattern.compile("\"(?:[^\"\\\\]++|\\\\.)*+\"|[\\[\\]{}]|[\\w.+-]+");

    private static final Pattern ESCAPE = Pattern.compile("\\\\(?:u(\\p{XDigit}{4})|.)");

    static Json parse(String text) {
        Matcher tokens = TOKEN.matcher(text);
        next(tokens);
        return value(tokens);
    }

    String text(String name) {
        return fields.get(name).scalar;
    }

    long number(String name) {
        return Long.parseLong(text(name));
    }

    List<Json> list(String name) {
        return fields.get(name).items;
    }

    /** Reads the value that starts at the current token. */
    private static Json value(Matcher tokens) {
        String token = tokens.group();
        String scalar = null;
        List<Json> items = new ArrayList<>();
        Map<String, Json> fields = new TreeMap<>();
        if (token.equals("[")) {
            while (!next(tokens).equals("]")) {
                items.add(value(tokens));
            }
        } else if (token.equals("{")) {
            while (!next(tokens).equals("}")) {
                String name = unquote(tokens.group());
                next(tokens);
                fields.put(name, value(tokens));
            }
        } else if (!token.equals("null")) {
            scalar = token.startsWith("\"") ? unquote(token) : token;
        }
        return new Json(scalar, items, fields);
    }

    private static String next(Matcher tokens) {
        if (!tokens.find()) {
            throw new IllegalStateException("minikafka printed incomplete JSON");
        }
        return tokens.group();
    }

    private static String unquote(String token) {
        return ESCAPE.matcher(token.substring(1, token.length() - 1)).replaceAll(escape -> {
            String hex = escape.group(1);
            return Matcher.quoteReplacement(
                    hex == null ? escape.group().translateEscapes() : Character.toString(Integer.parseInt(hex, 16)));
        });
    }
}
